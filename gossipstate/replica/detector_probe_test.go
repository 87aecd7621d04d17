package replica

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/membership"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// beatFrames reads the frames of a beat stream until one matches, and returns it. It fails after a second.
func (s *rawStream) beatFrames(fits func(*wire.BeatFrame) bool) wire.BeatFrame {
	s.t.Helper()
	require.NoError(s.t, s.SetReadDeadline(time.Now().Add(time.Second)))
	for {
		b, err := s.r.ReadMsg()
		require.NoError(s.t, err)
		f, err := wire.UnmarshalBeatFrame(b)
		require.NoError(s.t, err)
		if fits(&f) {
			return f
		}
	}
}

func (s *rawStream) ask(owner gossipstate.ID, anchor wire.Anchor, index uint32) {
	s.beat(&wire.BeatFrame{Probes: []wire.BeatProbe{{Owner: owner, Anchor: anchor.Name(), Index: index}}})
}

// answerOf reads frames until one has the answer to a probe, which must be about owner.
func (s *rawStream) answerOf(owner gossipstate.ID) wire.BeatAnswer {
	s.t.Helper()
	f := s.beatFrames(func(f *wire.BeatFrame) bool { return len(f.Answers) > 0 })
	require.Len(s.t, f.Answers, 1)
	require.Equal(s.t, owner, f.Answers[0].Owner)
	return f.Answers[0]
}

func TestAProbeIsAnsweredByANewerBeatOrADial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := besiege(t)
		s.p.join(s.n)
		stream := s.p.hello(s.n)
		anchor := s.ally.digest(t, wire.Members, s.ally.self).BeatAnchor
		known := s.heardOf(t, s.ally)
		require.NotZero(t, known)

		stream.ask(s.ally.self, anchor, known-1)
		f := stream.beatFrames(func(f *wire.BeatFrame) bool {
			return len(f.Beats) > 0 && f.Beats[len(f.Beats)-1].Anchor == anchor.Name()
		})
		require.GreaterOrEqual(t, f.Beats[len(f.Beats)-1].Index, known)
		require.Empty(t, f.Answers, "the beat is the answer")
		require.Zero(t, s.n.count(CountProbe, "reached"))

		begun := time.Now()
		stream.ask(s.ally.self, anchor, wire.MaxBeats)
		require.True(t, stream.answerOf(s.ally.self).Reached)
		require.Less(t, time.Since(begun), liveness.ProbeTimeout/2)
		require.EqualValues(t, 1, s.n.count(CountProbe, "reached"))

		time.Sleep(liveness.ProbeTimeout)
		s.ally.crash()
		begun = time.Now()
		stream.ask(s.ally.self, anchor, wire.MaxBeats)
		require.False(t, stream.answerOf(s.ally.self).Reached)
		require.Less(t, time.Since(begun), liveness.ProbeTimeout, "it does not wait for the dial to end")
	})
}

func TestProbeCannotMakeANodeDialNonMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := besiege(t)
		s.p.join(s.n)
		stream := s.p.hello(s.n)
		stranger := newAuthor(t)
		for i, owner := range []gossipstate.ID{stranger.id, s.p.id, s.n.self, {}} {
			stream.ask(owner, wire.Anchor{}, 0)
			require.False(t, stream.answerOf(owner).Reached)
			require.EqualValues(t, i+1, s.n.count(CountProbe, "no_member"))
			time.Sleep(200 * time.Millisecond)
		}
		require.Zero(t, s.n.count(CountProbe, "reached")+s.n.count(CountProbe, "unreachable"))
		require.NoError(t, stream.Reset())
		s.withstood(t)
	})
}

func TestDialsRequestedByANeighbourAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := besiege(t)
		s.p.join(s.n)
		stream := s.p.hello(s.n)
		go func() { // drain the answers
			for {
				if _, err := stream.r.ReadMsg(); err != nil {
					return
				}
			}
		}()
		begun := time.Now()
		for k := range uint32(40) {
			var probes []wire.BeatProbe
			for range wire.MaxFrameProbes {
				probes = append(probes, wire.BeatProbe{Owner: s.ally.self, Index: wire.MaxBeats})
			}
			stream.beat(&wire.BeatFrame{Beats: []wire.Beat{s.p.chain.Beat(k + 1)}, Probes: probes})
			time.Sleep(200 * time.Millisecond)
		}
		seconds := time.Since(begun).Seconds()
		require.NotZero(t, s.n.count(CountProbe, "over_rate"))
		require.LessOrEqual(t, float64(s.n.count(CountProbe, "reached")), 1+seconds/liveness.ProbeTimeout.Seconds(), "one dial for all who ask")
		require.Equal(t, "alive", s.n.status(t, s.ally))
		s.n.inLoop(t, func(tb *loop) {
			b := tb.links[s.p.host.ID()].beats
			require.NotNil(t, b, "it is no fault")
		})
		require.NoError(t, stream.Reset())
		s.withstood(t)
	})
}

// Urgent frames are sent between beats, but within the neighbour's frame rate limit.
func TestUrgentFramesRespectTheStreamsRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := besiege(t)
		s.p.join(s.n)
		stream := s.p.hello(s.n)
		frames, own := 0, 0
		var anchor uint32
		s.n.inLoop(t, func(tb *loop) { anchor = tb.view.Me.Chain.Anchor().Name() })
		done := make(chan struct{})
		go func() {
			defer close(done)
			for {
				b, err := stream.r.ReadMsg()
				if err != nil {
					return
				}
				f, err := wire.UnmarshalBeatFrame(b)
				if err != nil {
					t.Errorf("a frame that does not decode: %v", err)
					return
				}
				frames++
				if len(f.Beats) > 0 && f.Beats[0].Anchor == anchor {
					own++
				}
			}
		}()
		within(t, time.Second, "beats run", func() (run bool) {
			s.n.inLoop(t, func(tb *loop) { run = tb.links[s.p.host.ID()].beats != nil })
			return run
		})
		for range 100 {
			s.n.inLoop(t, func(tb *loop) {
				probe := &wire.BeatFrame{Probes: []wire.BeatProbe{{Owner: wire.ID{1}}}}
				_, _, err := tb.holder.Engine.Receive(&tb.links[s.p.host.ID()].beats.Stream, probe, time.Now())
				require.NoError(t, err)
			})
			time.Sleep(50 * time.Millisecond)
		}
		require.NoError(t, stream.Reset())
		<-done
		require.InDelta(t, 5/0.7, own, 2)
		const allowed = policy.ExtraBurst + 5*policy.ExtraRate
		require.LessOrEqual(t, frames-own, int(allowed)+3)
		require.GreaterOrEqual(t, frames, int(allowed), "an urgent frame also carries a beat that is due")
		require.Zero(t, s.n.count(CountProbe, "unanswered"))
	})
}

// realReplica returns a replica on a host that listens on a loopback TCP port.
func realReplica(t *testing.T, change func(*Config)) (*Replica, host.Host) {
	t.Helper()
	testseed.SetGlobal(t)
	h, err := libp2p.New(libp2p.Identity(newKey(t)), libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
	require.NoError(t, err)
	t.Cleanup(func() { h.Close() })
	cfg := DefaultConfig("test")
	cfg.PullOnly = true
	change(&cfg)
	r, err := newReplica(h, nil, cfg, false)
	require.NoError(t, err)
	r.prober.Timeout = time.Minute // long enough for a busy machine
	return r, h
}

// A late peer is usually overloaded, and handshakes would add to its load.
func TestProbeOfAConnectedPeerMakesNoHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n, other := c.start(), c.raw()
		c.dial(n.host, other.host)
		time.Sleep(time.Second)
		reach := func() liveness.Answer { return n.prober.Reach(t.Context(), other.host.ID(), other.host.Addrs(), nil) }

		other.host.SetStreamHandler(ping.ID, func(s network.Stream) { io.Copy(io.Discard, s); s.Reset() })
		require.Equal(t, liveness.Unreachable, reach(), "a handshake would have reached it")
		other.host.SetStreamHandler(ping.ID, func(s network.Stream) { s.Reset() })
		require.Equal(t, liveness.Reached, reach(), "by a handshake, since the ping has failed")
	})
}

// idleLoop returns the loop of a replica that is not running. The test executes its commands.
func idleLoop(t *testing.T, r *Replica) *loop {
	t.Helper()
	tb, err := newLoop(r)
	require.NoError(t, err)
	tb.tasks = newTasks(t.Context())
	t.Cleanup(tb.tasks.end)
	return tb
}

// A container bridge has the same address on every machine, and nothing listens there on the neighbour's port. That refusal
// is no evidence when a beat is late.
func TestALateNeighbourIsProbedOnlyWhereItListened(t *testing.T) {
	r, _ := realReplica(t, func(*Config) {})
	_, other := realReplica(t, func(*Config) {})
	bridge := multiaddr.StringCast(strings.Replace(other.Addrs()[0].String(), "127.0.0.1", "127.0.0.2", 1))
	r.host.Peerstore().AddAddrs(other.ID(), []multiaddr.Multiaddr{bridge, other.Addrs()[0]}, time.Hour)
	tb := idleLoop(t, r)
	l := tb.link(other.ID())
	tb.holder.Me.Publish(time.Second)
	b := &beatLink{loop: tb, link: l, stream: stuckStream{}}
	b.Stream, l.beats = membership.Stream{Peer: l.Peer, Link: b}, b
	require.True(t, tb.holder.Engine.Admit(&b.Stream, true, time.Now()))
	r.startProbes(tb.tasks, tb.view, &membership.Ready{FindPort: []*membership.Stream{&b.Stream}})
	(<-r.commands)(tb)
	require.Equal(t, other.Addrs()[0], b.port)

	require.NoError(t, other.Close())
	tb.holder.Engine.ProbePort(&b.Stream, time.Now())
	tb.runEngine(time.Now())
	(<-r.commands)(tb)
	tb.runEngine(time.Now())
	require.Nil(t, l.beats)
}

// stuckStream is a stream whose peer reads nothing, so that even a reset blocks.
type stuckStream struct {
	network.Stream
	ended chan struct{} // Reset blocks until this is closed; if nil, it does not block
}

func (s stuckStream) Reset() error {
	if s.ended != nil {
		<-s.ended
	}
	return nil
}

func TestAPeerThatReadsNothingDoesNotBlockTheLoop(t *testing.T) {
	r, _ := realReplica(t, func(*Config) {})
	tb := idleLoop(t, r)
	l := tb.link(newPeerID(t))
	stream := stuckStream{ended: make(chan struct{})}
	l.beats = &beatLink{loop: tb, link: l, stream: stream}
	l.beats.close() // must not block
	require.Nil(t, l.beats)
	close(stream.ended)
}

func newPeerID(t *testing.T) peer.ID {
	t.Helper()
	id, err := peer.IDFromPrivateKey(newKey(t))
	require.NoError(t, err)
	return id
}

func TestProbeDialsTheMembersSignedAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b, far := c.start(), c.start(), c.start()
		c.line(a, b, far)
		rec := &peer.PeerRecord{PeerID: far.host.ID(), Addrs: far.host.Addrs(), Seq: 1}
		envelope, err := record.Seal(rec, far.key)
		require.NoError(t, err)
		signed, err := envelope.Marshal()
		require.NoError(t, err)
		<-far.Ready()
		require.NoError(t, far.Describe(t.Context(), Description{Name: "far", Addrs: signed}))
		<-b.Ready()
		require.NoError(t, b.Describe(t.Context(), Description{Addrs: signed}), "it says where another is")
		within(t, 5*time.Second, "all agree", func() bool { return c.equal(c.nodes...) })
		a.inLoop(t, func(tb *loop) {
			require.Equal(t, far.host.Addrs(), signedAddrs(tb.view, far.self))
			require.Nil(t, signedAddrs(tb.view, b.self), "that is not its to say")
			require.Nil(t, signedAddrs(tb.view, a.self))
			require.Equal(t, "far", tb.view.NameOf(far.self))
		})
		a.host.Peerstore().ClearAddrs(far.host.ID())
		require.Equal(t, network.NotConnected, a.host.Network().Connectedness(far.host.ID()))
		reached := a.count(CountProbe, "reached")
		a.inLoop(t, func(tb *loop) {
			a.startProbes(tb.tasks, tb.view, &membership.Ready{Dial: []membership.Dial{{Owner: far.self}}})
		})
		within(t, time.Second, "the dial reaches it", func() bool { return a.count(CountProbe, "reached") == reached+1 })

		far.inLoop(t, func(tb *loop) { // commit directly, because Describe rejects these values
			long := []gossipstate.Mutation{{Key: holder.KeyName, Value: make([]byte, holder.MaxFieldSize(holder.KeyName)+1)}, {Key: holder.KeyAddrs, Value: make([]byte, holder.MaxFieldSize(holder.KeyAddrs)+1)}}
			_, err := tb.holder.Commit(tb.view.Members(), long, time.Now())
			require.NoError(t, err)
		})
		within(t, 5*time.Second, "all agree", func() bool { return c.equal(c.nodes...) })
		a.inLoop(t, func(tb *loop) {
			require.Nil(t, signedAddrs(tb.view, far.self), "nobody has to read so much")
			require.Empty(t, tb.view.NameOf(far.self))
		})
	})
}
