package membership

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

func TestPure(t *testing.T) { puretest.Check(t, ".") }

const (
	interval    = 700 * time.Millisecond
	fingerprint = 7
)

// driver runs an engine without a network. It is also the Link of every stream.
type driver struct {
	*Engine
	t     *testing.T
	now   time.Time
	peers policy.Peers
}

func (*driver) Fingerprint(string) uint64      { return fingerprint }
func (*driver) Pushing(string, time.Time) bool { return false }
func (*driver) Omits(string) bool              { return false }

func newDriver(t *testing.T) *driver {
	d := &driver{t: t, now: time.Unix(1_700_000_000, 0)}
	me := &policy.Self{ID: wire.ID{1}, Generation: 1}
	me.Publish(interval)
	me.RenewChain([16]byte{}, 100, d.now, d.now)
	table, err := liveness.New(liveness.DefaultConfig(), me.ID, d.now)
	require.NoError(t, err)
	d.Engine = New(Node{
		Self: me, Table: table, Load: &load.Meter{}, Neighbours: policy.NeighboursWanted,
		Members: gossipstate.New(gossipstate.DefaultConfig(wire.Domain{Network: "test", Topic: wire.Members})),
		View: func(now time.Time) policy.View {
			return policy.View{Now: now, Peers: d.peers, Established: func(wire.ID) bool { return true }}
		},
		Topics:    func() []string { return []string{wire.Members} },
		Connected: func(owner wire.ID) bool { return d.peers.Get(owner) != nil },
	}, rand.New(rand.NewPCG(1, 2)))
	return d
}

// neighbour returns a stream on which both sides have sent their hello.
func (d *driver) neighbour(id byte) *Stream {
	s := &Stream{Peer: policy.NewPeer(wire.ID{id}), Link: d}
	s.Peer.TakesSyncs, s.Peer.TakesBeats = true, true
	d.peers.Add(s.Peer)
	require.True(d.t, d.Admit(s, false, d.now))
	require.Equal(d.t, []*Stream{s}, d.Ready(d.now).Send)
	require.NotNil(d.t, d.Frame(s, d.now).Hello)
	d.receive(s, wire.BeatFrame{Hello: &wire.BeatHello{Topics: []string{wire.Members}}})
	return s
}

func (d *driver) receive(s *Stream, f wire.BeatFrame) {
	require.NoError(d.t, d.Accept(s, &f, nil, d.now))
	_, _, err := d.Receive(s, &f, d.now)
	require.NoError(d.t, err)
}

func (d *driver) tick(after time.Duration) Ready {
	d.now = d.now.Add(after)
	d.Tick(d.now)
	return d.Ready(d.now)
}

func TestOnlyEqualFingerprintsConfirmTheState(t *testing.T) {
	d := newDriver(t)
	s := d.neighbour(2)
	for theirs, want := range map[uint64][2]bool{fingerprint: {true, true}, 0: {true, false}, 8: {false, false}} {
		d.receive(s, wire.BeatFrame{Fingerprints: []uint64{theirs}})
		require.Equal(t, want, [2]bool{s.Agrees, s.Confirms}, theirs)
	}
}

func TestALateNeighbourIsProbedOnlyAtAKnownPort(t *testing.T) {
	d := newDriver(t)
	s := d.neighbour(2)
	require.Empty(t, d.tick(0).FindPort, "too early")
	require.Empty(t, d.tick(findPortDelay).ProbePort, "no port is known")
	d.receive(s, wire.BeatFrame{})
	require.Len(t, d.tick(0).FindPort, 1)
	require.Empty(t, d.tick(0).FindPort)
	s.PortKnown = true
	require.Empty(t, d.tick(interval).ProbePort, "not late yet")
	require.Len(t, d.tick(interval/4).ProbePort, 1)
	require.Empty(t, d.tick(interval).ProbePort, "probed recently")

	d.receive(s, wire.BeatFrame{})
	d.PortRefused(s, d.now)
	require.Empty(t, d.tick(0).Close, "a frame has arrived since the probe")
	require.Len(t, d.tick(2*interval).ProbePort, 1)
	d.PortRefused(s, d.now)
	require.Equal(t, []*Stream{s}, d.tick(0).Close)
}

func TestEventsOfAReplacedStreamAreIgnored(t *testing.T) {
	d := newDriver(t)
	old := d.neighbour(2)
	s := &Stream{Peer: old.Peer, Link: d}
	require.True(t, d.Admit(s, false, d.now))
	d.Lost(old, d.now)
	d.PortRefused(old, d.now)
	require.Error(t, d.Accept(old, &wire.BeatFrame{}, nil, d.now))
	require.Nil(t, d.Frame(old, d.now))
	require.Equal(t, Ready{Close: []*Stream{old}, Send: []*Stream{s}}, d.Ready(d.now))
}

func TestALostNeighbourIsDialledOnlyIfItsConnectionEnds(t *testing.T) {
	d := newDriver(t)
	stays, goes := d.neighbour(2), d.neighbour(3)
	d.Lost(stays, d.now)
	d.Lost(goes, d.now)
	require.Empty(t, d.tick(0).Dial)
	d.peers.Remove(goes.Peer.Owner)
	require.Equal(t, []Dial{{goes.Peer.Owner, goes}}, d.tick(policy.ProbeSettle).Dial)
}

func TestAPeerThatEndedItsStreamIsAskedLast(t *testing.T) {
	d := newDriver(t)
	lost, dropped := d.neighbour(2), d.neighbour(3)
	d.Lost(lost, d.now)
	d.end(dropped, liveness.Released, d.now)
	for range 20 {
		require.Same(t, dropped.Peer, d.neighbours.Candidate(d.node.View(d.now)))
	}
	require.Equal(t, []wire.ID{dropped.Peer.Owner, lost.Peer.Owner}, d.tick(0).Open)
}

func TestBeatsAloneDoNotShowThatANodeIsHeard(t *testing.T) {
	d := newDriver(t)
	first, second := d.neighbour(2), d.neighbour(3)
	// run returns how many probes each neighbour gets while both send the given fingerprint.
	run := func(duration time.Duration, theirs uint64) (probes [2]int) {
		for range duration / time.Second {
			d.tick(time.Second)
			for i, s := range []*Stream{first, second} {
				probes[i] += len(d.Frame(s, d.now).Probes)
				d.receive(s, wire.BeatFrame{Fingerprints: []uint64{theirs}})
			}
		}
		return probes
	}
	require.Zero(t, run(30*time.Second, fingerprint), "equal states need no probe")
	require.Equal(t, [2]int{1, 0}, run(askAfter, fingerprint+1))
	require.Equal(t, [2]int{2, 2}, run(unacknowledgedAfter-time.Second, fingerprint+1))
	require.False(t, d.Unacknowledged(d.now))
	run(time.Second, fingerprint+1)
	require.True(t, d.Unacknowledged(d.now))

	d.receive(second, wire.BeatFrame{Answers: []wire.BeatAnswer{{Owner: d.me.ID}}})
	require.False(t, d.Unacknowledged(d.now))
}
