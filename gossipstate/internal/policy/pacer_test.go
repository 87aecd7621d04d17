package policy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// paced is the pacer of owner 0, with a clock and the versions of all owners.
type paced struct {
	*Pacer
	now      time.Time
	versions map[int]wire.Version
}

func newPaced() *paced {
	return &paced{Pacer: NewPacer(wire.ID{0}, &load.Meter{}), now: time.Unix(1_700_000_000, 0), versions: map[int]wire.Version{}}
}

func (p *paced) digest(owner int) *wire.Digest {
	return &wire.Digest{Owner: wire.ID{byte(owner)}, Generation: 1, Version: p.versions[owner]}
}

func (p *paced) change(owner int) {
	old := p.digest(owner)
	p.versions[owner]++
	p.Observe(old, p.digest(owner), true, p.now)
}

// others lets owners 1 to n change in turn, perSecond times a second in total.
func (p *paced) others(n, perSecond int, length time.Duration) {
	for i := range int(length.Seconds() * float64(perSecond)) {
		p.now = p.now.Add(time.Second / time.Duration(perSecond))
		p.change(1 + i%n)
	}
}

// starve reports lasting waits for the CPU.
func (p *paced) starve() {
	p.meter.Queued(load.Starved, p.now.Add(-time.Second))
	p.meter.Queued(load.Starved, p.now)
}

func TestATopicIsBusyAboveTheQuietLoad(t *testing.T) {
	p := newPaced()
	p.others(31, QuietLoad/2, 5*time.Second)
	require.False(t, p.Busy(p.now))
	p.others(31, 25, time.Second)
	require.True(t, p.Busy(p.now))
}

func TestPushesPauseOnlyWhileLinksQueueAndManyOwnersWrite(t *testing.T) {
	p := newPaced()
	p.others(fewWriters, 100, time.Second)
	require.Zero(t, p.PushRest(time.Second, p.now))
	p.others(31, 100, time.Second)
	require.Zero(t, p.PushRest(0, p.now))
	require.InEpsilon(t, MaxRest, p.PushRest(time.Hour, p.now), 0.5)
}

func TestOnlyVersionsSinceAnOwnerBecameActiveAreRecent(t *testing.T) {
	p := newPaced()
	p.change(1)
	first := p.digest(1)
	require.True(t, p.IsRecent(first))
	p.now = p.now.Add(ActiveFor)
	p.Maintain(p.now)
	require.False(t, p.IsRecent(first))
	p.change(1)
	require.False(t, p.IsRecent(first))
	require.True(t, p.IsRecent(p.digest(1)))
}

func TestMessagesThatTheFirstSyncOfAnOwnerHasOvertakenAreRecent(t *testing.T) {
	p := newPaced()
	p.versions[1] = 1000
	p.Observe(&wire.Digest{}, p.digest(1), false, p.now)
	require.True(t, p.IsRecent(p.digest(1)))
	p.versions[1] -= maxOvertaken
	require.False(t, p.IsRecent(p.digest(1)))
}

func TestCommitsPauseOnlyOnASlowNodeAmongManyWriters(t *testing.T) {
	p := newPaced()
	for range 5000 {
		p.now = p.now.Add(time.Millisecond)
		p.change(0)
	}
	p.starve()
	require.Zero(t, p.CommitRest(time.Millisecond, 0, p.now), "a sequential writer")
	p.others(31, 100, 5*time.Second)
	require.Zero(t, p.CommitRest(time.Millisecond, 0, p.now))
	p.starve()
	var rests []time.Duration
	var sum time.Duration
	for range 256 {
		rest := p.CommitRest(time.Millisecond, 0, p.now)
		require.NotContains(t, rests, rest, "equal rests would keep the owners in step")
		rests, sum = append(rests, rest), sum+rest
	}
	require.InEpsilon(t, localFactor*load.Starved, sum/256, 0.01)
	require.Zero(t, p.PushRest(time.Second, p.now), "no change waits twice")
}

func TestOnlyABusyNodeOfALargeNetworkLeavesJoinsToSyncs(t *testing.T) {
	var meter load.Meter
	now := time.Unix(1_700_000_000, 0)
	require.False(t, LeaveJoinToSyncs(wire.Members, 100, &meter, now))
	meter.Queued(load.Starved, now)
	require.True(t, LeaveJoinToSyncs(wire.Members, 100, &meter, now))
	require.False(t, LeaveJoinToSyncs(wire.Members, 20, &meter, now))
	require.False(t, LeaveJoinToSyncs("main", 100, &meter, now))
}
