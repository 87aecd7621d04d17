package policy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func (f *fixture) syncs(self int, follower bool) *Syncs {
	return NewSyncs(SyncConfig{Self: ownerN(self), AntiEntropy: 10 * time.Second, Neighbours: 3, Follower: follower}, f.rng)
}

func TestTheLargerOwnerYieldsTheFirstSync(t *testing.T) {
	for _, c := range []struct {
		self      int
		published bool
		wait      time.Duration
	}{{1, true, 0}, {9, true, YieldSync}, {9, false, 0}} {
		f, p := newFixture(0), NewPeer(ownerN(5))
		f.syncs(c.self, false).Connected(p, c.published, f.Now)
		require.Equal(t, f.Now.Add(c.wait), p.SyncAt, c)
	}
}

func TestTheResultOfASyncSchedulesTheNext(t *testing.T) {
	const none, before = -1, 2 * time.Second
	truncated := SessionResult{OK: true, Truncated: true, Sent: 1}
	for _, c := range []struct {
		name             string
		self             int
		follower         bool
		result           SessionResult
		backoff, next    time.Duration
		resume, caughtUp bool
	}{
		{name: "equal", result: SessionResult{OK: true}, backoff: 2 * before, next: none, caughtUp: true},
		{name: "repaired", result: SessionResult{OK: true, Repaired: 1}, next: none, caughtUp: true},
		{name: "failed", backoff: 2 * before, next: 2 * before},
		{name: "failed after progress", result: SessionResult{Staged: 1}, backoff: SyncBackoffMin, next: SyncBackoffMin},
		{name: "truncated, smaller owner", result: truncated, next: none, resume: true},
		{name: "truncated, larger owner", self: 9, result: truncated, next: YieldTruncated},
		{name: "follower", follower: true, result: SessionResult{OK: true}, backoff: 2 * before, next: 2 * before, caughtUp: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(1)
			s, p := f.syncs(c.self, c.follower), f.peer(1)
			p.SyncBackoff = before
			s.Start(p, f.Now)
			require.Equal(t, c.resume, s.Done(f.View, p, c.result))
			require.Equal(t, c.resume, p.Syncing)
			require.Equal(t, c.backoff, p.SyncBackoff)
			require.Equal(t, c.result.OK, s.Succeeded())
			require.Equal(t, c.caughtUp, !s.CaughtUp().IsZero())
			switch at := f.Now.Add(c.next); {
			case c.next == none:
				require.Zero(t, p.SyncAt)
			case c.result.OK:
				require.Equal(t, at, p.SyncAt)
			default:
				require.WithinRange(t, p.SyncAt, at, at.Add(SyncBackoffMin))
			}
		})
	}
}

func TestSyncsStartOneAtATimeWithTheLongestLivedPeerFirst(t *testing.T) {
	f := newFixture(MaxSyncsStarted + 1)
	s := f.syncs(0, false)
	for _, p := range f.Peers {
		p.WantSync(f.Now)
	}
	for n := len(f.Peers); n > 1; n-- {
		require.Same(t, f.peer(n), s.Due(f.View))
		require.Nil(t, s.Due(f.View))
		f.advance(SyncAlone)
	}
	require.Nil(t, s.Due(f.View), "the limit is reached")
}

func TestPeriodicSyncsAreRareWhileNeighboursConfirmTheState(t *testing.T) {
	for _, c := range []struct {
		name           string
		confirming     int
		peerCauses     bool
		periodic, plus int // in ten minutes
	}{
		{"enough neighbours", 3, false, 10, 1},
		{"too few", 2, false, 55, 10},
		{"syncs that a peer causes do not postpone them", 3, true, 10, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(3)
			s := f.syncs(0, false)
			f.beat(true, f.Peers...)
			for _, p := range f.Peers[:c.confirming] {
				p.Compared(true, true)
			}
			periodic := 0
			for range 6000 {
				f.advance(100 * time.Millisecond)
				if p := s.Due(f.View); p != nil {
					periodic++
					s.Done(f.View, p, SessionResult{OK: true})
				}
				if c.peerCauses {
					s.Start(f.peer(1), f.Now)
					s.Done(f.View, f.peer(1), SessionResult{OK: true})
				}
			}
			require.GreaterOrEqual(t, periodic, c.periodic)
			require.LessOrEqual(t, periodic, c.periodic+c.plus)
		})
	}
}

func TestInboundSessionsAreLimited(t *testing.T) {
	for _, c := range []struct {
		name          string
		peers         int
		isNew, finish bool
		want          int
	}{
		{name: "per peer", peers: 1, want: MaxServedPeer},
		{name: "by rate", peers: 1, finish: true, want: SyncBurst},
		{name: "in total", peers: 20, want: MaxSyncsServed},
		{name: "new owners", peers: 20, isNew: true, want: MaxSyncsServed / 2},
	} {
		f := newFixture(c.peers)
		s, served := f.syncs(0, false), 0
		for _, p := range f.Peers {
			f.isNew[p.Owner] = c.isNew
			for s.Serve(f.View, p, false) {
				if served++; c.finish {
					s.ServeDone(p, false)
				}
			}
		}
		require.Equal(t, c.want, served, c.name)
	}
}

func TestConcurrentSyncsSendACopyOnce(t *testing.T) {
	f := newFixture(1)
	s, p := f.syncs(0, false), f.peer(1)
	s.Start(p, f.Now)
	require.True(t, s.Serve(f.View, p, false))
	require.True(t, p.ShouldSend("main", digestAt(1)))
	s.ServeDone(p, false)
	require.False(t, p.ShouldSend("main", digestAt(1)))
	s.Done(f.View, p, SessionResult{OK: true})
	require.True(t, p.ShouldSend("main", digestAt(1)))
}

func TestPollStreamsCountTowardsThePeerLimitButDelayNoSync(t *testing.T) {
	f := newFixture(1)
	s, p := f.syncs(0, false), f.peer(1)
	for range MaxServedPeer {
		require.True(t, s.Serve(f.View, p, true))
	}
	require.False(t, p.InSession())
	require.False(t, s.Serve(f.View, p, false))
	s.ServeDone(p, true)
	require.True(t, s.Serve(f.View, p, false))
	require.True(t, p.InSession())
}

func TestStarvedNodeRestsOnlyAfterASyncThatHasBroughtNothing(t *testing.T) {
	for _, c := range []struct {
		starvation time.Duration
		repaired   int
		rests      bool
	}{{0, 0, false}, {100 * time.Millisecond, 1, false}, {100 * time.Millisecond, 0, true}} {
		f, p := newFixture(0), NewPeer(ownerN(5))
		s := f.syncs(1, false)
		f.Peers.Add(p)
		f.Starvation = c.starvation
		s.Connected(p, true, f.Now)
		require.Same(t, p, s.Due(f.View))
		s.Done(f.View, p, SessionResult{OK: true, Repaired: c.repaired})
		p.SyncAt = f.Now
		require.Equal(t, c.rests, s.Due(f.View) == nil, c)
		if f.Now = f.Now.Add(starvedSyncGap * c.starvation); c.rests {
			require.Same(t, p, s.Due(f.View))
		}
	}
}
