package policy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func admissionStartedAt(now time.Time) *Admission {
	a := NewAdmission()
	a.Start(now)
	return a
}

func TestNewOwnersAreLimitedOnceTheNodeHasCaughtUpAndStartupIsOver(t *testing.T) {
	start, members := time.Unix(1e9, 0), Occupancy{Topic: wire.Members}
	a, now := admissionStartedAt(start), start.Add(2*StartupPeriod)
	a.Maintain(true, start.Add(StartupPeriod))
	a.Maintain(false, now)
	require.Equal(t, wire.MaxOwners, a.Capacity(members, now))

	a.Maintain(true, now)
	for range ArrivalBurst {
		require.True(t, a.AllowNewOwner(now))
	}
	require.False(t, a.AllowNewOwner(now))
	require.Equal(t, ArrivalRate, a.Capacity(members, now.Add(time.Second)))
}

func TestANearlyFullNodeRequestsOnlyTheStateOfMembersAndByName(t *testing.T) {
	now := time.Unix(1e9, 0)
	a, full := admissionStartedAt(now), Occupancy{Topic: "main", Absent: 3, NearlyFull: true}
	require.Zero(t, a.Capacity(Occupancy{Topic: wire.Members, NearlyFull: true}, now))
	require.Equal(t, 3, a.Capacity(full, now))
	cost, byName := full.AskByName(0)
	require.True(t, byName)
	require.Equal(t, 3*wantBytes, cost)
	full.RejectedFull = true
	require.Zero(t, a.Capacity(full, now))
}

// messageOf returns an update with a value of the given size.
func messageOf(owner byte, size int) *wire.Update {
	return &wire.Update{Digest: wire.Digest{Owner: wire.ID{owner}, Version: 1}, Entries: []wire.Entry{{Value: make([]byte, size)}}}
}

func TestRumorsAreLimitedPerOwnerAndTopic(t *testing.T) {
	now := time.Unix(1e9, 0)
	a, large := admissionStartedAt(now), messageOf(1, 50_000)
	for range RumorBurst {
		require.True(t, a.AllowRumor("main", large, now))
	}
	a.Maintain(false, now)
	require.False(t, a.AllowRumor("main", messageOf(1, 1), now))
	require.True(t, a.AllowRumor("other", large, now))
	require.True(t, a.AllowRumor("main", messageOf(2, 1), now))
	a.Maintain(false, now.Add(time.Minute))
	require.Empty(t, a.rumors)
}

func TestOnlySmallChangesAreAcceptedAtTheSteadyRate(t *testing.T) {
	for name, c := range map[string]struct {
		topic string
		u     *wire.Update
		rate  int
	}{
		"small":           {"main", messageOf(1, 100), SteadyRate},
		"medium":          {"main", messageOf(1, SteadyBytes), SteadyRate / 2},
		"large":           {"main", messageOf(1, 50_000), RumorRate},
		"an announcement": {"main", &wire.Update{Digest: wire.Digest{Version: 7}, Previous: 7}, RumorRate},
		"on members":      {wire.Members, messageOf(1, 100), RumorRate},
	} {
		now := time.Unix(1e9, 0)
		a, accepted := admissionStartedAt(now), 0
		for a.AllowPush(c.topic, c.u, true, now) {
		}
		for a.AllowPush(c.topic, c.u, true, now.Add(time.Second)) {
			accepted++
		}
		require.Equal(t, c.rate, accepted, name)
	}
}

func TestAnOwnerIsEstablishedAfterHalfOfTheUptimeOrAnHour(t *testing.T) {
	start := time.Unix(1e9, 0)
	a := admissionStartedAt(start)
	require.True(t, a.Established(time.Minute, start.Add(2*time.Minute)))
	require.False(t, a.Established(time.Minute, start.Add(3*time.Minute)))
	require.True(t, a.Established(EstablishedAfter, start.Add(100*EstablishedAfter)))
}

func TestTrustedNetworkAdmitsTenThousandOwnersAtOnce(t *testing.T) {
	for trusted, want := range map[bool]int{true: 10_000, false: ArrivalBurst} {
		a, now, admitted := NewAdmission(), time.Unix(1_700_000_000, 0), 0
		a.Trusted = trusted
		a.Maintain(true, now)
		for admitted < 10_000 && a.AllowNewOwner(now) {
			admitted++
		}
		require.Equal(t, want, admitted)
	}
}

func TestLargeMessagesCountLikeSmallOnesOnlyUntilTheNetworkIsOpen(t *testing.T) {
	now := time.Unix(1e9, 0)
	a := admissionStartedAt(now)
	burst := func(u *wire.Update) (accepted int) {
		for a.AllowRumor("main", u, now) {
			accepted++
		}
		return accepted
	}
	a.AnySize = true
	require.Equal(t, RumorBurst*fullCost, burst(messageOf(1, 50_000)))
	require.Equal(t, RumorBurst, burst(&wire.Update{Digest: wire.Digest{Version: 7}, Previous: 7}), "announcements")
	a.Distrust()
	require.Equal(t, RumorBurst, burst(messageOf(2, 50_000)))
}
