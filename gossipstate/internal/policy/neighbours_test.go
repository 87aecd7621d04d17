package policy

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func (f *fixture) neighbours(self int) *Neighbours {
	return NewNeighbours(ownerN(self), NeighboursWanted, f.rng)
}

func TestStreamsAreOpenedUpToTheWantedNumber(t *testing.T) {
	f := newFixture(10)
	n := f.neighbours(0)
	f.beat(false, f.peer(1))
	require.Len(t, n.Open(f.View), NeighboursWanted-1)
	require.Empty(t, n.Open(f.View), "attempts in progress count")
	n.Opened()
	require.Len(t, n.Open(f.View), 1)
}

func TestAPeerThatRefusesIsAskedLessOften(t *testing.T) {
	f := newFixture(2)
	n, p := f.neighbours(0), f.peer(2)
	f.beat(true, f.peer(1))
	refuse := func(backoff time.Duration) {
		t.Helper()
		f.advance(max(0, p.BeatsAt.Sub(f.Now)))
		require.Equal(t, []*Peer{p}, n.Open(f.View))
		n.Opened()
		require.WithinRange(t, p.BeatsAt, f.Now.Add(backoff), f.Now.Add(2*backoff))
	}
	for _, backoff := range []time.Duration{BeatRetry, 2 * BeatRetry, 4 * BeatRetry, 8 * BeatRetry, 16 * BeatRetry, BeatRetryMax} {
		refuse(backoff)
	}
	n.Ended(f.View, f.peer(1))
	f.Peers.Remove(ownerN(1))
	require.Less(t, p.BeatsAt.Sub(f.Now), BeatRetry, "losing a neighbour resets the backoff")
	f.advance(BeatRetry)
	for range 3 {
		refuse(BeatRetry) // a node without neighbours does not back off
	}
}

// A laptop reconnects after a change of networks. Its peer still holds its own stream on the dead connection, and refuses the new one.
func TestNodeWithoutNeighboursReplacesADeadStreamBeforeItIsDeclaredDead(t *testing.T) {
	const detection = 5500 * time.Millisecond // with the default beat interval
	interval := liveness.DefaultConfig().BeatInterval
	laptop, server := newFixture(1), newFixture(1)
	lastBeat, opens, admits := server.Now, laptop.neighbours(9), server.neighbours(0)
	server.peer(1).StartBeats(&BeatStream{}, true, interval, lastBeat)
	laptop.beat(false, laptop.peer(1))
	opens.Ended(laptop.View, laptop.peer(1))
	admittedAt := func(at time.Time) bool {
		server.Now = at
		return admits.Admits(server.View, server.peer(1), false)
	}

	for _, reconnected := range []time.Duration{0, interval, interval*3/2 - 1} {
		for range 100 { // the delay is random
			laptop.Now, laptop.peer(1).BeatsAt = lastBeat.Add(reconnected), time.Time{}
			require.Len(t, opens.Open(laptop.View), 1)
			opens.Opened()
			require.False(t, admittedAt(laptop.Now))

			retry := laptop.peer(1).BeatsAt
			require.True(t, admittedAt(retry))
			require.Less(t, retry.Sub(lastBeat), detection)
		}
	}
}

func TestDuplicateBeatStreamsAreResolvedByOwnerOrder(t *testing.T) {
	for _, c := range []struct {
		name                string
		self                int
		oldOutbound, newOut bool
		oldIsLate, admitted bool
	}{
		{"the smaller owner keeps its own", 0, true, false, false, false},
		{"the smaller owner prefers its own", 0, false, true, false, true},
		{"the larger owner gives way", 9, true, false, false, true},
		{"the larger owner keeps the peer's", 9, false, true, false, false},
		{"a second one in the same direction", 9, false, false, false, true},
		{"a late one is replaced", 0, true, false, true, true},
	} {
		f := newFixture(1)
		f.beat(c.oldOutbound, f.peer(1))
		if c.oldIsLate {
			f.Now = f.Now.Add(2 * time.Second)
		}
		require.Equal(t, c.admitted, f.neighbours(c.self).Admits(f.View, f.peer(1), c.newOut), c.name)
	}
}

func TestNewOwnersGetHalfOfTheInboundSlots(t *testing.T) {
	for isNew, want := range map[bool]int{false: NeighboursMax, true: NeighboursMax / 2} {
		f := newFixture(12)
		n := f.neighbours(0)
		for _, p := range f.Peers {
			if f.isNew[p.Owner] = isNew; n.Admits(f.View, p, false) {
				f.beat(false, p)
			}
		}
		require.Equal(t, want, f.Peers.Neighbours(nil))
	}
}

// nextExcess returns the first neighbour that is dropped within ten minutes, or nil.
func (f *fixture) nextExcess(n *Neighbours) *Peer {
	for range 600 {
		f.advance(time.Second)
		if p := n.Excess(f.View); p != nil {
			n.Ended(f.View, p)
			return p
		}
	}
	return nil
}

func TestADroppedNeighbourThatReturnsStays(t *testing.T) {
	f := newFixture(NeighboursWanted + 1)
	n, start := f.neighbours(0), f.Now
	f.beat(false, f.Peers...)
	last := f.peer(NeighboursWanted + 1)
	require.Same(t, last, f.nextExcess(n), "the oldest inbound neighbours are kept")
	require.GreaterOrEqual(t, f.Now.Sub(start), liveness.GuestStay)
	f.beat(false, last)
	require.Nil(t, f.nextExcess(n))
}

func TestNewOwnersDoNotDisplaceNeighbours(t *testing.T) {
	f := newFixture(NeighboursMax)
	f.beat(true, f.Peers...)
	for _, p := range f.Peers[NeighboursWanted:] {
		f.isNew[p.Owner] = true
	}
	require.Nil(t, f.nextExcess(f.neighbours(0)))
	clear(f.isNew)
	require.NotNil(t, f.nextExcess(f.neighbours(0)))
}

func TestShortcutsBecomeNeighboursOnlyIfThereAreTooFewOtherPeers(t *testing.T) {
	const peers = 12
	for others, wantShortcuts := range map[int]bool{NeighboursWanted: false, NeighboursWanted - 1: true} {
		f := newFixture(peers)
		for _, p := range f.Peers[others:] {
			p.Shortcut = true
		}
		opened := f.neighbours(0).Open(f.View)
		require.Len(t, opened, NeighboursWanted)
		require.Equal(t, wantShortcuts, slices.ContainsFunc(opened, func(p *Peer) bool { return p.Shortcut }))
	}
}

func TestDeadNeighboursAreReplacedWhileTheirStreamsLast(t *testing.T) {
	now, dead := time.Unix(1e9, 0), map[wire.ID]bool{}
	v := View{Now: now, Established: func(wire.ID) bool { return true }, Dead: func(id wire.ID) bool { return dead[id] }}
	for i := range NeighboursMax + 2 {
		p := &Peer{Owner: wire.ID{byte(i + 1)}, TakesSyncs: true, TakesBeats: true}
		if v.Peers = append(v.Peers, p); i < NeighboursMax {
			p.StartBeats(&BeatStream{}, true, time.Second, now)
		}
	}
	n, survivor := NewNeighbours(wire.ID{}, NeighboursWanted, rand.New(rand.NewPCG(1, 1))), v.Peers[NeighboursMax+1]
	require.Empty(t, n.Open(v))
	require.False(t, n.Admits(v, survivor, false))

	for _, p := range v.Peers {
		dead[p.Owner] = p != survivor
	}
	require.True(t, n.Admits(v, survivor, false))
	require.Equal(t, []*Peer{survivor}, n.Open(v))
}
