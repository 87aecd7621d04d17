package policy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// paced is the pacer of owner 0, and the digests that it has seen.
type paced struct {
	*Pacer
	now  time.Time
	held map[int]wire.Digest
}

// newPaced returns the pacer of a topic that another member has announced to be congested.
func newPaced(owners int) *paced {
	p := &paced{Pacer: NewPacer(ownerN(0), &load.Meter{}), now: time.Unix(1_700_000_000, 0), held: map[int]wire.Digest{}}
	p.Maintain(owners, p.now)
	p.SetAnnounced(false, true)
	return p
}

// change advances owner n by some versions.
func (p *paced) change(n int, versions wire.Version, pushed bool) wire.Digest {
	old := p.held[n]
	d := wire.Digest{Owner: ownerN(n), Generation: 1, Version: old.Version + versions}
	p.held[n] = d
	p.Observe(&old, &d, pushed, p.now)
	return d
}

// run has the owners 0 to writers-1 push a change at each interval.
func (p *paced) run(writers int, every, length time.Duration) {
	for range length / every {
		p.now = p.now.Add(every)
		for n := range writers {
			p.change(n, 1, true)
		}
	}
}

// heldFor keeps 32 owners writing and returns for how long this node's changes are held back, up to limit.
func (p *paced) heldFor(needed bool, limit time.Duration) (held time.Duration, announce bool) {
	for ; held < limit; held += PublishEvery {
		if wait, announce := p.Release(needed, p.now); wait == 0 {
			return held, announce
		}
		p.run(32, PublishEvery, PublishEvery)
	}
	return held, false
}

func TestOnlyManyWritersExceedTheBudget(t *testing.T) {
	for _, c := range []struct {
		owners, writers int
		every           time.Duration
		polls           bool
	}{
		{1000, 1, time.Millisecond, false},
		{5, 5, time.Millisecond, false},
		{32, 32, 2 * time.Second, true}, // all at the same moment
		{32, 8, time.Second / 2, false},
		{32, 32, time.Second / 2, true},
		{8, 8, PublishEvery, true},
	} {
		p := newPaced(c.owners)
		p.run(c.writers, c.every, 10*time.Second)
		require.Equal(t, c.polls, p.Polling(p.now), c)
		require.False(t, p.Polling(p.now.Add(2*time.Second)), c)
	}
}

func TestBatchesCountAsTheRumorsTheyReplaceButOldChangesDoNot(t *testing.T) {
	p := newPaced(1000)
	for n := range 1000 {
		p.change(n+1, 100, false)
	}
	require.False(t, p.Polling(p.now), "a first sync")
	p.now = p.now.Add(time.Second)
	for n := range 4 {
		p.change(n+1, 20, false)
	}
	require.True(t, p.Polling(p.now))
	require.Len(t, p.Active(), 1000)
	p.Maintain(1000, p.now.Add(ActiveFor-time.Second))
	require.Equal(t, []wire.ID{ownerN(1), ownerN(2), ownerN(3), ownerN(4)}, p.Active())
}

func TestChangesAreHeldBackOnlyUnderLoad(t *testing.T) {
	p := newPaced(32)
	p.run(32, PublishEvery, time.Second)
	held, announce := p.heldFor(false, time.Minute)
	require.Zero(t, held, "the first change is lone")
	require.False(t, announce)

	held, announce = p.heldFor(true, time.Minute)
	require.InDelta(t, 2*32.0/RumorBudget, held.Seconds(), PublishEvery.Seconds(), "needed rumors use half of the budget")
	require.False(t, announce)

	held, _ = p.heldFor(false, time.Minute)
	require.Equal(t, time.Minute, held)
	for range LoneAfter / PublishEvery { // this node stops writing, the others go on
		p.now = p.now.Add(PublishEvery)
		for n := range 31 {
			p.change(n+1, 1, false)
		}
	}
	wait, announce := p.Release(false, p.now)
	require.Zero(t, wait)
	require.True(t, announce, "polls have delivered the entries")

	p.change(0, 1, true)
	wait, announce = p.Release(false, p.now)
	require.Zero(t, wait, "a lone change")
	require.False(t, announce)
}

func TestANodeForWhichRumorsWaitPollsBelowTheBudget(t *testing.T) {
	strained := func(owners int, wait time.Duration) *paced {
		p := newPaced(owners)
		for range 100 {
			p.meter.RumorWaited(wait, p.now)
			p.run(1, PublishEvery, PublishEvery)
		}
		p.Release(false, p.now) // the first change is lone
		return p
	}
	for _, p := range []*paced{strained(32, time.Millisecond), strained(5, time.Second)} {
		require.False(t, p.Polling(p.now))
	}
	p := strained(32, time.Second)
	require.True(t, p.Polling(p.now))
	wait, _ := p.Release(false, p.now)
	require.Zero(t, wait, "no neighbour polls")
	p.Polled(p.now)
	wait, _ = p.Release(false, p.now)
	require.Positive(t, wait)

	p.run(1, PublishEvery, time.Minute)
	wait, _ = p.Release(false, p.now)
	require.Zero(t, wait, "it has recovered")
}

func TestARumorThatAPollHasOvertakenIsForwardedOnce(t *testing.T) {
	p := newPaced(32)
	rumor := func(d wire.Digest) *wire.Update { return &wire.Update{Digest: d, Entries: make([]wire.Entry, 1)} }
	p.change(1, 1, true)
	require.False(t, p.Overtaken(rumor(p.change(1, 1, false)), p.now), "without load")
	p.run(32, PublishEvery, time.Second)
	require.False(t, p.Overtaken(rumor(p.held[1]), p.now), "a replay")
	polled := p.change(1, 1, false)
	require.False(t, p.Overtaken(&wire.Update{Digest: polled}, p.now), "an announcement")
	require.True(t, p.Overtaken(rumor(polled), p.now))
	require.False(t, p.Overtaken(rumor(polled), p.now))
}

func TestNeighboursArePolledInTurnAndOneAtATime(t *testing.T) {
	f := newFixture(5)
	f.beat(true, f.peer(1), f.peer(2), f.peer(3), f.peer(4))
	ps := Polls{Load: &load.Meter{}}
	due := func() *Peer { return ps.Due(f.View, func(p *Peer) bool { return p != f.peer(4) }) }
	for _, n := range []int{1, 2, 3, 1, 2, 3} {
		p := due()
		require.Same(t, f.peer(n), p)
		require.Zero(t, ps.Done(p, true, PollEvery, f.Now))
		require.Nil(t, due())
		f.advance(PollEvery)
	}
	stalled := due()
	f.advance(PollPatience - 1)
	require.Nil(t, due())
	f.advance(1)
	require.Same(t, f.peer(2), due())
	require.Equal(t, 2*PollEvery, ps.Done(f.peer(2), true, 2*PollEvery, f.Now))
	f.advance(PollEvery)
	require.Same(t, f.peer(3), due(), "the stalled poll delays no further one")
	require.Zero(t, ps.Done(stalled, true, 0, f.Now), "one slow neighbour")
	f.advance(PollPatience)
	require.Equal(t, PollPatience, ps.Done(f.peer(3), true, 0, f.Now), "two slow neighbours")
	failed := due()
	require.Zero(t, ps.Done(failed, false, 0, f.Now.Add(SyncTimeout)), "an unreachable neighbour")
}

func TestANodeThatWaitsForTheCPUSpacesItsRumorsWithoutSeeingAnyLoad(t *testing.T) {
	for _, c := range []struct {
		owners    int
		lag, want time.Duration
	}{
		{32, time.Millisecond, 0},
		{32, 50 * time.Millisecond, lagSpacing * 50 * time.Millisecond},
		{32, time.Minute, PacedMax},
		{5, time.Minute, 0},
	} {
		p := newPaced(c.owners)
		p.meter.Queued(c.lag, p.now.Add(-time.Second))
		p.meter.Queued(c.lag, p.now)
		p.change(0, 1, true)
		wait, _ := p.Release(false, p.now)
		require.Zero(t, wait, "a lone change")

		for held := time.Duration(0); ; held += PublishEvery {
			p.run(1, PublishEvery, PublishEvery)
			p.meter.Queued(c.lag, p.now)
			if wait, announce := p.Release(false, p.now); wait == 0 {
				require.InDelta(t, c.want, held, float64(PublishEvery), c)
				require.False(t, announce, "no poll has delivered the entries")
				break
			}
			require.Less(t, held, time.Minute, c)
		}

		p.run(1, PublishEvery, 10*time.Second)
		wait, _ = p.Release(false, p.now)
		require.Zero(t, wait, "it has recovered")
	}
}

func TestANodeThatWaitsForTheCPUWaitsLongerForItsPollsAndSyncsLessOften(t *testing.T) {
	for lag, patience := range map[time.Duration]time.Duration{0: PollPatience, load.Starved: lagSpacing * load.Starved, time.Minute: MaxPollPatience} {
		f := newFixture(2)
		f.beat(true, f.peer(1), f.peer(2))
		ps := Polls{Load: &load.Meter{}}
		ps.Load.Queued(lag, f.Now)
		require.NotNil(t, ps.Due(f.View, func(*Peer) bool { return true }))
		require.Equal(t, f.Now.Add(patience), ps.Next(f.Now))
		require.True(t, ps.AllowSync(f.Now))
		require.False(t, ps.AllowSync(f.Now.Add(4*patience-1)))
		require.True(t, ps.AllowSync(f.Now.Add(4*patience)))
	}
}

func TestCommitsRestOnlyOnASlowNodeThatPolls(t *testing.T) {
	p := newPaced(32)
	require.Zero(t, p.CommitRest(time.Second, p.now), "no load")
	p.run(32, PublishEvery, time.Second)
	require.Zero(t, p.CommitRest(quickCommit, p.now))
	require.Equal(t, restFactor*time.Millisecond, p.CommitRest(quickCommit+time.Millisecond, p.now))
	require.Equal(t, MaxCommitRest, p.CommitRest(time.Minute, p.now))
	p.meter.Queued(20*time.Millisecond, p.now)
	require.InDelta(t, restFactor*20*time.Millisecond, p.CommitRest(0, p.now), float64(time.Microsecond))
}
