package members

import (
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

func TestClockCheckWarnsOnceSkewReachesTheLimit(t *testing.T) {
	members := []replica.Member{{Status: "alive", Clock: -time.Minute, ClockKnown: true}}
	require.Equal(t, feature.Check{Name: "clock", Status: feature.CheckOK, Detail: "+60.0 s from the members' median (limit 61 s)"}, clockCheck(members, 61*time.Second))
	over := clockCheck(members, time.Minute)
	require.Equal(t, feature.CheckWarn, over.Status)
	require.NotEmpty(t, over.Hint)
	members[0].Clock = 12 * time.Millisecond
	require.Equal(t, "-12 ms from the members' median (limit 60 s)", clockCheck(members, time.Minute).Detail)
	require.Equal(t, feature.CheckOK, clockCheck(nil, time.Minute).Status)
}

func TestMembershipWarnsBelowThreeQuartersAndFailsBelowThreeFifths(t *testing.T) {
	for _, c := range []struct {
		members    Counts
		warn, fail int
		want       string
	}{
		{Counts{Alive: 1}, 1, 1, feature.CheckOK},
		{Counts{Alive: 1, Left: 9}, 1, 1, feature.CheckOK}, // members that have left do not count as missing
		{Counts{Alive: 12, Suspect: 1}, 10, 8, feature.CheckOK},
		{Counts{Alive: 10, Dead: 3}, 10, 8, feature.CheckOK},
		{Counts{Alive: 9, Dead: 4}, 10, 8, feature.CheckWarn},
		{Counts{Alive: 8, Suspect: 5}, 10, 8, feature.CheckWarn},
		{Counts{Alive: 7, Suspect: 1, Dead: 5}, 10, 8, feature.CheckFail},
		{Counts{Alive: 2, Dead: 1}, 3, 2, feature.CheckWarn},
		{Counts{Alive: 3, Dead: 1}, 3, 3, feature.CheckOK},
	} {
		got := membershipCheck(c.members, false)
		require.Equal(t, c.want, got.Status, c.members)
		require.Equal(t, &feature.Measure{Name: "members_alive", Value: c.members.Alive, Warn: c.warn, Fail: c.fail}, got.Measure)
	}
	require.Equal(t, "7 of 13 alive, 1 suspect, 5 dead", membershipCheck(Counts{Alive: 7, Suspect: 1, Dead: 5}, false).Detail)
}

func TestSuspectMemberIsReportedWithItsAccusers(t *testing.T) {
	now := time.Date(2026, 11, 22, 7, 24, 53, 0, time.UTC)
	ids := make([]peer.ID, 14)
	members := make([]replica.Member, 14)
	for i := range members {
		key := [32]byte{byte(i + 1)}
		ids[i] = replica.PeerOf(key)
		members[i] = replica.Member{ID: ids[i], Status: "alive"}
	}
	members[12].Status, members[13].Status = "left", "dead"
	m := &members[3]
	m.Status, m.Phi, m.Since, m.Accusers = "suspect", 9.1, now.Add(-6*time.Second), ids[:3]
	p := suspectProblem(*m, members, now)
	end := m.ID.String()[len(m.ID.String())-4:]
	require.Equal(t, feature.Warn("member-suspected", "member "+m.ID.String()[:4]+"…"+end+" suspected for 6 s (phi 9.1) by 3 of 11",
		"p2pnode members "+end), p)
	m.Name, m.Accusers = "n4", ids[4:12]
	require.Contains(t, suspectProblem(*m, members, now).Detail, "member n4 suspected for 6 s (phi 9.1) by at least 8 of 11")

	members[0].Name = end // another member's name equals the ID's suffix
	require.Equal(t, "p2pnode members "+m.ID.String()[len(m.ID.String())-5:], suspectProblem(*m, members, now).Hint)
}

func TestPhiIsKeptForAMinuteAndThenDropped(t *testing.T) {
	var p phiHistory
	require.Nil(t, p.of("a"))
	p.add(map[peer.ID]float64{"a": 1})
	p.add(map[peer.ID]float64{"b": 5})
	p.add(map[peer.ID]float64{"a": 3, "b": 6})
	require.Equal(t, []float64{1, 0, 3}, p.of("a"), "nothing spoke against it in between")
	require.Equal(t, []float64{5, 6}, p.of("b"))
	p.add(nil)
	require.Equal(t, []float64{5, 6, 0}, p.of("b"))
	for i := range phiSamples {
		p.add(map[peer.ID]float64{"a": float64(i)})
	}
	require.Len(t, p.of("a"), phiSamples)
	require.Equal(t, float64(phiSamples-1), p.of("a")[phiSamples-1])
	require.Nil(t, p.of("b"))
	require.Len(t, p.all, 1)
	require.Len(t, p.last, 1)
}

func TestTheOwnClockIsComparedWithTheMedianOfTheOthers(t *testing.T) {
	known := func(name string, ahead time.Duration) replica.Member {
		return replica.Member{Name: name, Status: "alive", Clock: ahead, ClockKnown: true}
	}
	self := replica.Member{Name: "n1", Self: true, Status: "alive"}
	dead := known("n9", 100*time.Hour)
	dead.Status = "dead"
	for name, c := range map[string]struct {
		members []replica.Member
		offset  *time.Duration
		details []string
	}{
		"nobody is known": {members: []replica.Member{self, {Name: "n2", Status: "alive"}, dead}},
		"all agree": {
			members: []replica.Member{self, known("n2", 20*time.Millisecond), known("n3", -30*time.Millisecond), dead},
			offset:  new(time.Duration(0)),
		},
		"one of the others is wrong": {
			members: []replica.Member{self, known("n2", time.Second), known("n3", -time.Hour), known("n4", 0), known("n5", time.Minute)},
			offset:  new(time.Duration(0)),
			details: []string{"the clock of member n3 is 1h0m0s behind this node's", "the clock of member n5 is 1m0s ahead of this node's"},
		},
		"one of three is wrong": {
			members: []replica.Member{self, known("n2", -time.Second), known("n3", -time.Hour)},
			offset:  new(time.Second),
			details: []string{"the clock of member n3 is 1h0m0s behind this node's"},
		},
		"this node is wrong": {
			members: []replica.Member{self, known("n2", 61*time.Second), known("n3", 62*time.Second), known("n4", 0)},
			offset:  new(-61 * time.Second),
			details: []string{"this node's clock is 1m1s behind the other members' clocks"},
		},
	} {
		require.Equal(t, c.offset, replica.ClockOffset(c.members), name)
		var details []string
		for _, p := range clockProblems(c.members, time.Minute) {
			require.Equal(t, "clock-skew", p.Code)
			details = append(details, p.Detail)
		}
		require.Equal(t, c.details, details, name)
	}
}

func TestVanishedMembersCauseOnlyAWarningInAnUntrustedNetwork(t *testing.T) {
	for _, counts := range []Counts{{Alive: 2, Dead: 2}, {Alive: 20, Suspect: 30, Dead: 1000}, {Alive: 1, Dead: 1}} {
		require.Equal(t, feature.CheckWarn, membershipCheck(counts, true).Status, "%+v", counts)
		require.Equal(t, feature.CheckFail, membershipCheck(counts, false).Status, "%+v", counts)
	}
}
