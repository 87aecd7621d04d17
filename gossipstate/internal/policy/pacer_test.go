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
	now       time.Time
	versions  map[int]wire.Version
	published wire.Version
}

func newPaced(owners int) *paced {
	p := &paced{Pacer: NewPacer(wire.ID{0}, &load.Meter{}), now: time.Unix(1_700_000_000, 0), versions: map[int]wire.Version{}}
	p.Maintain(owners, p.now)
	return p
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

func (p *paced) plan(canPush, needed bool) Plan {
	plan := p.Plan(p.published, p.versions[0], canPush, needed, p.now)
	p.published = plan.Published
	return plan
}

// starve reports lasting waits for the CPU.
func (p *paced) starve() {
	p.meter.Queued(load.Starved, p.now.Add(-time.Second))
	p.meter.Queued(load.Starved, p.now)
}

func TestOnlyChangesOfABusyTopicArePushed(t *testing.T) {
	for name, c := range map[string]struct {
		perSecond                    int
		canPush, needed, push, rumor bool
	}{
		"quiet":             {perSecond: 2, canPush: true, rumor: true},
		"busy":              {perSecond: 25, canPush: true, push: true},
		"with a subscriber": {perSecond: 100, canPush: true, needed: true, push: true, rumor: true},
		"an open network":   {perSecond: 100, rumor: true},
	} {
		p := newPaced(32)
		for range 3 {
			p.others(31, c.perSecond, 2*time.Second)
			p.change(0)
			plan := p.plan(c.canPush, c.needed)
			require.Equal(t, c.push, plan.Push, name)
			require.Equal(t, c.rumor, plan.Rumor, name)
			require.Equal(t, p.versions[0]-1, plan.PushAfter, name)
		}
	}
}

func TestAPushedChangeGetsItsRumorIfThatIsNeededSoon(t *testing.T) {
	pushed := func() *paced {
		p := newPaced(32)
		p.others(31, 25, time.Second)
		p.change(0)
		require.False(t, p.plan(true, false).Rumor)
		return p
	}
	p := pushed()
	p.now = p.now.Add(BacklogFor - time.Millisecond)
	require.False(t, p.Due(p.now))
	require.Equal(t, Plan{PushAfter: 1, Rumor: true, Published: 1}, p.plan(true, true))

	p = pushed()
	p.now = p.Next()
	require.True(t, p.Due(p.now))
	require.Equal(t, Plan{PushAfter: 1, Published: 1}, p.plan(true, false))
}

func TestOnlyANodeThatCannotKeepUpLimitsItsRumors(t *testing.T) {
	for name, c := range map[string]struct {
		owners, perSecond int
		starved, limited  bool
	}{
		"a fast machine":   {owners: 32, perSecond: 300},
		"a slow machine":   {owners: 32, perSecond: 100, starved: true, limited: true},
		"too many for any": {owners: 32, perSecond: 600, limited: true},
		"a small network":  {owners: 6, perSecond: 100, starved: true},
	} {
		p := newPaced(c.owners)
		p.others(c.owners-1, c.perSecond, 3*time.Second)
		if c.starved {
			p.starve()
		}
		p.change(0)
		require.True(t, p.plan(false, false).Rumor, "%s: a lone change leaves at once", name)
		p.change(0)
		require.Equal(t, c.limited, !p.plan(false, false).Rumor, name)
		require.LessOrEqual(t, p.Next().Sub(p.now), PacedMax, name)

		p.others(c.owners-1, 100, LimitFor+5*time.Second)
		require.Zero(t, p.spacing(false, p.now), name)
	}
}

func TestPacerFindsQueuesOnLinksWhateverTheClocks(t *testing.T) {
	p := newPaced(32)
	receive := func(queued time.Duration) {
		for i := range 100 {
			owner := 1 + i%31
			p.now = p.now.Add(10 * time.Millisecond)
			p.change(owner)
			written := p.now.Add(time.Duration(owner-15)*time.Hour - queued)
			p.Arrived(&wire.Update{Digest: *p.digest(owner), Entries: []wire.Entry{{Written: uint64(written.UnixMilli())}}}, p.now)
		}
	}
	receive(0)
	receive(load.SaturatedDelay / 2)
	require.Zero(t, p.spacing(false, p.now))
	receive(2 * load.SaturatedDelay)
	require.Positive(t, p.spacing(false, p.now))
	require.Positive(t, p.meter.Grace(), "beats are late on full links")
}

func TestARumorThatAPushHasOvertakenIsForwardedOnce(t *testing.T) {
	p := newPaced(32)
	p.change(1)
	first := p.digest(1)
	p.change(1)
	require.True(t, p.FirstRumor(first))
	require.False(t, p.FirstRumor(first))
	require.True(t, p.FirstRumor(p.digest(1)))
	p.change(1)
	p.Maintain(32, p.now.Add(ActiveFor))
	require.False(t, p.FirstRumor(p.digest(1)), "a replay")
}

func TestCommitsRestOnlyOnASlowNodeAmongManyWriters(t *testing.T) {
	p := newPaced(32)
	for range 5000 {
		p.now = p.now.Add(time.Millisecond)
		p.change(0)
	}
	p.starve()
	require.Zero(t, p.CommitRest(time.Millisecond, p.now), "a sequential writer")
	p.others(31, 100, 5*time.Second)
	require.Zero(t, p.CommitRest(time.Millisecond, p.now))
	p.starve()
	var rests []time.Duration
	var sum time.Duration
	for range 256 {
		rest := p.CommitRest(time.Millisecond, p.now)
		require.NotContains(t, rests, rest, "equal rests would keep the owners in step")
		rests, sum = append(rests, rest), sum+rest
	}
	require.InEpsilon(t, MaxCommitRest, sum/256, 0.01)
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
