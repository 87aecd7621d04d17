package replica

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestMissedRumorIsRepairedWithinAFewBeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		quiet := withConfig(func(cfg *Config) { cfg.AntiEntropy = 10 * time.Minute }) // effectively disables the periodic sync
		a, b := c.start(withoutRumors(), quiet), c.start(withoutRumors(), quiet)
		c.connect(b, a)
		within(t, 5*time.Second, "both agree", func() bool { return c.equal(a, b) })
		for i := range 5 {
			for _, n := range c.nodes { // set the state that results from syncs which found no difference
				n.inLoop(t, func(tb *loop) {
					for _, l := range tb.links {
						l.SyncBackoff = 10 * time.Minute
					}
				})
			}
			time.Sleep(time.Duration(10+i) * time.Second)
			a.set(t, "color", fmt.Sprint(i))
			within(t, 2500*time.Millisecond, "b has it", func() bool { return b.get(t, "color") == fmt.Sprint(i) })
		}
	})
}

func TestPeriodicSyncIsSkippedWhileFingerprintsMatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		three := withConfig(func(cfg *Config) { cfg.Neighbours = 3 })
		confirmed, lonely, other := c.start(three), c.start(), c.start()
		further := c.start(three, withConfig(func(cfg *Config) { cfg.Topics = []string{"main", "further"} }))
		c.line(confirmed, lonely, further, confirmed, other, further)
		time.Sleep(30 * time.Second) // let the syncs of the new connections finish
		before := map[*node]uint64{}
		for _, n := range c.nodes {
			before[n] = n.count(CountSync, "equal")
		}
		syncs := func(n *node) int { return int(n.count(CountSync, "equal") - before[n]) }
		time.Sleep(5 * time.Minute)
		require.InDelta(t, 5, syncs(confirmed), 1, "one a minute")
		require.Greater(t, syncs(lonely), 20, "it has fewer neighbours than it wants")
		require.InDelta(t, 5, syncs(further), 1, "no peer holds its other topic")
		confirmed.inLoop(t, func(tb *loop) {
			assert.True(t, tb.links[lonely.host.ID()].beats.Confirms)
		})
	})
}

// renewIn replaces the node's beat chain by one that must be renewed after the given number of beats.
func (n *node) renewIn(t *testing.T, beats uint32) {
	t.Helper()
	n.inLoop(t, func(tb *loop) {
		tb.view.Me.Chain = liveness.NewChain(n.self, tb.view.Me.Generation, [16]byte{7}, liveness.ReanchorLeft+beats)
		tb.view.Me.T0 = time.Now()
		require.NoError(t, tb.holder.CommitDecided(lifetime.Commit{Topic: wire.Members, Purpose: lifetime.Collect}, time.Now()))
	})
}

func TestANodeRenewsItsBeatChainAndStaysAliveThoughItsDiskTakesNoWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		st := openStore(t, t.TempDir())
		a, b, far := c.start(withStore(st), withConfig(func(c *Config) { c.TombstoneTTL = time.Minute })), c.start(), c.start()
		c.line(a, b, far)
		require.NoError(t, a.Describe(t.Context(), Description{Name: "hal"}))
		require.NoError(t, a.Describe(t.Context(), Description{}))
		within(t, 5*time.Second, "all agree", func() bool { return c.equal(c.nodes...) })
		require.NoError(t, st.Close())
		time.Sleep(2 * time.Minute) // the tombstone expires, but cannot be dropped without a store
		a.inLoop(t, func(tb *loop) { require.Len(t, tb.view.Members().State.Tombstones(a.self), 1) })
		a.renewIn(t, 20)
		within(t, 5*time.Second, "all know the short chain", func() bool { return c.equal(c.nodes...) })
		short := a.digest(t, "members", a.self)
		within(t, 20*time.Second, "it is renewed", func() bool {
			return a.digest(t, "members", a.self).BeatAnchor != short.BeatAnchor
		})
		long := a.digest(t, "members", a.self)
		require.Equal(t, short.Generation, long.Generation)
		require.Greater(t, long.BeatLength, uint32(wire.MaxStrand))
		time.Sleep(30 * time.Second)
		for _, n := range []*node{b, far} {
			require.Equal(t, "alive", n.status(t, a))
			require.Zero(t, n.count(CountTransition, "suspect"))
			require.Zero(t, n.count(CountBeat, "forged"))
			require.Less(t, time.Since(n.member(t, a).Heard), 10*time.Second)
		}
	})
}

func TestKilledNeighbourIsDeclaredDeadButABrokenStreamIsTolerated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b, d := c.start(), c.start(), c.start()
		c.line(a, b, d)
		c.connect(a, d)
		time.Sleep(5 * time.Second)
		for range 5 {
			a.inLoop(t, func(tb *loop) {
				require.NotNil(t, tb.links[b.host.ID()].beats)
				tb.links[b.host.ID()].beats.stream.Reset()
			})
			time.Sleep(10 * time.Second)
		}
		require.Equal(t, "alive", a.status(t, b))
		require.Equal(t, "alive", b.status(t, a))
		require.Zero(t, a.count(CountTransition, "suspect"))
		require.Zero(t, b.count(CountTransition, "suspect"))
		require.True(t, a.member(t, b).Neighbour, "a new stream took the place")
		b.crash()
		within(t, 10*time.Second, "b is dead", func() bool { return a.status(t, b) == "dead" && d.status(t, b) == "dead" })
		require.Equal(t, "alive", a.status(t, d))
	})
}

// QUIC does not signal that a process was killed, but the process's TCP port refuses connections.
func TestTCPProbeDetectsAKilledNeighbourWithAnOpenConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a := c.start(withConfig(func(cfg *Config) { cfg.Liveness.Trusting = true }))
		b := c.start()
		c.connect(b, a)
		time.Sleep(5 * time.Second)
		b.crash()
		start := time.Now()
		within(t, 5*time.Second, "the beat is late", func() (late bool) {
			a.inLoop(t, func(tb *loop) { late = tb.links[b.host.ID()].beats.Late(time.Now()) })
			return late
		})
		require.Equal(t, network.Connected, a.host.Network().Connectedness(b.host.ID()))
		a.inLoop(t, func(tb *loop) {
			l := tb.links[b.host.ID()]
			l.beats.PortKnown = true
			tb.holder.Engine.ProbePort(&l.beats.Stream, time.Now())
			require.Len(t, tb.holder.Engine.Ready(time.Now()).ProbePort, 1)
			tb.holder.Transitions(tb.holder.Engine.PortRefused(&l.beats.Stream, time.Now()))
		})
		require.Equal(t, "suspect", a.status(t, b))
		within(t, time.Second, "it is dead", func() bool { return a.status(t, b) == "dead" })
		require.Less(t, time.Since(start), 3*time.Second)
	})
}

// hello opens a beat stream with a valid first frame.
func (p *rawPeer) hello(n *node) *rawStream {
	s := p.beats(n)
	s.beat(&wire.BeatFrame{
		Hello: &wire.BeatHello{Topics: []string{"members", "main"}}, Digest: new(p.update("members").Signed), Fingerprints: []uint64{0, 0},
	})
	return s
}

// A sync must not change the link key under which the fingerprints in beat frames are compared.
func TestNodeSendsAPeerTheSameSaltOnAllStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := besiege(t)
		s.p.join(s.n)
		beats := s.p.hello(s.n).beatFrames(func(f *wire.BeatFrame) bool { return f.Hello != nil })
		for range 2 {
			stream := s.p.stream(s.n, "sync")
			stream.send(&wire.SyncFrame{Hello: &wire.SyncHello{}})
			require.Equal(t, beats.Hello.Salt, stream.receive().Hello.Salt)
		}
	})
}

func (s *rawStream) beat(f *wire.BeatFrame) { s.sendBytes(wire.MarshalBeatFrame(f)) }

func TestForgedBeatsOfOthersDoNotEndTheStreamOfANeighbour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := besiege(t)
		s.p.join(s.n)
		stream := s.p.hello(s.n)
		anchor := s.before["members"+s.ally.self.String()].BeatAnchor
		proof := s.heardOf(t, s.ally)
		forged := 0
		for k := uint32(1); forged < 1000; k++ { // send 1000 forged beats along with the peer's own valid ones
			f := &wire.BeatFrame{Beats: []wire.Beat{s.p.chain.Beat(k)}}
			for range 200 {
				f.Beats = append(f.Beats, wire.Beat{Anchor: anchor.Name(), Index: 100 + uint32(forged), Preimage: [16]byte{1}})
				forged++
			}
			stream.beat(f)
			time.Sleep(time.Second)
		}
		within(t, time.Second, "all are counted", func() bool {
			return s.n.count(CountBeat, "forged")+s.n.count(CountBeat, "over_budget") >= 1000
		})
		require.NotZero(t, s.n.count(CountBeat, "forged"))
		require.NotZero(t, s.n.count(CountBeat, "fresh"))
		s.n.inLoop(t, func(tb *loop) { require.NotNil(t, tb.links[s.p.host.ID()].beats, "the stream goes on") })
		require.Less(t, s.heardOf(t, s.ally)-proof, uint32(20), "no forged beat counted")
		require.NoError(t, stream.Reset())
		s.withstood(t)
	})
}

// heardOf returns the index of the newest beat of the node of that the attacked node knows.
func (s *siege) heardOf(t *testing.T, of *node) (index uint32) {
	s.n.inLoop(t, func(tb *loop) {
		proof, _ := tb.view.Live.Proof(of.self)
		index = proof.Index
	})
	return index
}

func TestBeatProtocolViolationEndsTheStreamAndIsCounted(t *testing.T) {
	attacks := map[string]struct {
		reason string
		attack func(p *rawPeer, n *node) *rawStream
	}{
		"a forged beat of its own": {"malformed", func(p *rawPeer, n *node) *rawStream {
			s := p.hello(n)
			s.beat(&wire.BeatFrame{Beats: []wire.Beat{{Anchor: p.chain.Anchor().Name(), Index: 1}}})
			return s
		}},
		"no hello": {"malformed", func(p *rawPeer, n *node) *rawStream {
			s := p.beats(n)
			s.beat(&wire.BeatFrame{Fingerprints: []uint64{1}})
			return s
		}},
		"a second hello": {"malformed", func(p *rawPeer, n *node) *rawStream {
			s := p.hello(n)
			s.beat(&wire.BeatFrame{Hello: &wire.BeatHello{}})
			return s
		}},
		"a frame that is no protobuf": {"malformed", func(p *rawPeer, n *node) *rawStream {
			s := p.hello(n)
			s.sendBytes([]byte{0xff, 0xff})
			return s
		}},
		"too many beats in one frame": {"too_large", func(p *rawPeer, n *node) *rawStream {
			s := p.hello(n)
			s.beat(&wire.BeatFrame{Beats: make([]wire.Beat, wire.MaxFrameBeats+1)})
			return s
		}},
		"the digest of another owner": {"malformed", func(p *rawPeer, n *node) *rawStream {
			s := p.hello(n)
			s.beat(&wire.BeatFrame{Digest: new(newAuthor(p.t).update("members").Signed)})
			return s
		}},
		"a digest with a forged signature": {"bad_signature", func(p *rawPeer, n *node) *rawStream {
			s, signed := p.beats(n), p.update("members").Signed
			signed.Signature[0] ^= 1
			s.beat(&wire.BeatFrame{Hello: &wire.BeatHello{}, Digest: &signed})
			return s
		}},
		"frames without end": {"too_large", func(p *rawPeer, n *node) *rawStream {
			s := p.hello(n)
			for range 3 * policy.FrameBurst {
				s.beat(&wire.BeatFrame{})
			}
			return s
		}},
	}
	for name, a := range attacks {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := besiege(t)
				s.p.join(s.n)
				a.attack(s.p, s.n).isReset(3 * time.Second)
				require.EqualValues(t, 1, s.n.count(CountDropped, a.reason))
				require.EqualValues(t, 1, s.n.count(CountBeat, "malformed"))
				s.withstood(t)
			})
		})
	}
}

// After a crash, the peer still considers the old process's stream open. The new process's stream must replace it.
func TestARestartedNeighbourIsNotHeldOffByItsOldStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a := c.start()
		old := c.start(withKey(newKeyAbove(t, a)))
		c.connect(old, a)
		time.Sleep(5 * time.Second)
		old.crash()
		a.inLoop(t, func(tb *loop) { tb.links[old.host.ID()].beats.Outbound = true }) // of two streams this one would stay
		fresh := c.start(withKey(old.key))
		c.connect(fresh, a)
		within(t, 10*time.Second, "its beats come", func() (beats bool) {
			a.inLoop(t, func(tb *loop) {
				l := tb.links[fresh.host.ID()]
				beats = l != nil && l.beats != nil && !l.beats.Outbound && !l.beats.Late(time.Now())
			})
			return beats && a.status(t, fresh) == "alive"
		})
		suspected := a.count(CountTransition, "suspect")
		time.Sleep(30 * time.Second) // the old connection times out
		require.Equal(t, "alive", a.status(t, fresh))
		require.Equal(t, suspected, a.count(CountTransition, "suspect"))
		require.True(t, a.member(t, fresh).Neighbour)
	})
}

func TestBeatRequestsToAFullPeerBackOffUntilANeighbourIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		full := c.start()
		for range policy.NeighboursMax {
			c.connect(c.start(), full)
		}
		// It drops the streams that it opened without reserving their slots, so until they are gone a newcomer may get one.
		for inbound, began := 0, time.Now(); inbound < policy.NeighboursMax; {
			require.Less(t, time.Since(began), time.Hour, "all its neighbours are guests")
			time.Sleep(10 * time.Second)
			full.inLoop(t, func(tb *loop) {
				inbound = tb.view.Peers.Neighbours(func(p *policy.Peer) bool { return !p.Stream.Outbound })
			})
		}
		first, late := c.nodes[1], c.start()
		before := full.count(CountBeat, "refused")
		c.connect(late, full)
		c.connect(late, first)
		time.Sleep(5 * time.Minute)
		require.False(t, late.member(t, full).Neighbour)
		require.InDelta(t, 7, full.count(CountBeat, "refused")-before, 3, "every 3 to 6 s would be 67 times")
		first.kill()
		within(t, 15*time.Second, "it takes the free place", func() bool { return late.member(t, full).Neighbour })
	})
}

// newKeyAbove returns a key whose owner ID sorts after that of n.
func newKeyAbove(t *testing.T, n *node) crypto.PrivKey {
	t.Helper()
	for {
		if a := newAuthor(t); n.self.Compare(a.id) < 0 {
			return a.key
		}
	}
}
