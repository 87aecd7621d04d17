// This file opens and accepts beat streams, as policy.Neighbours decides, and sends and receives their frames.

package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/probe"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	beatService = "p2pnode.beat"
	openTimeout = 5 * time.Second // for opening a beat stream or a connection
)

// beatLink is a running beat stream with a neighbour.
type beatLink struct {
	policy.BeatStream
	stream      network.Stream
	ourTopics   []string // in the order of this node's fingerprints
	theirTopics []string // in the order of the neighbour's fingerprints; nil before its hello
	talk        liveness.Stream
	due         time.Time // when the next beat that the neighbour has not been sent is due; zero before the first frame
	answered    bool      // this node's next beat waits for the neighbour's, so that it carries the acknowledgement

	port    multiaddr.Multiaddr // TCP address at which the neighbour has authenticated; nil if none is known
	learnAt time.Time           // earliest time to look for such an address
	knocked time.Time           // last TCP probe after a late beat
	resets  bool                // the connection uses TCP, so the kernel resets it when the process dies and no probe is needed

	sendNow chan struct{} // holds a token while a frame should be sent at once
	extra   *rate.Limiter // limits the frames that are sent before the next beat is due
}

// runBeats sends and receives beats until the stream fails.
func (r *Replica) runBeats(ctx context.Context, stream network.Stream) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	err := r.exchangeBeats(ctx, cancel, stream)
	stream.Reset()
	if r.countFault(err) {
		r.counters.one(CountBeat, "malformed")
	}
	r.do(context.WithoutCancel(ctx), func(t *loop) {
		if l := t.links.ofBeatStream(stream); l != nil {
			t.neighbourLost(l)
		}
	})
}

// ofBeatStream returns the link whose beat stream is stream, or nil if that stream has been dropped or replaced.
func (ls linkSet) ofBeatStream(stream network.Stream) *link {
	if l := ls[stream.Conn().RemotePeer()]; l != nil && l.beats != nil && l.beats.stream == stream {
		return l
	}
	return nil
}

func (r *Replica) exchangeBeats(ctx context.Context, cancel context.CancelFunc, stream network.Stream) error {
	framer, err := newFramer(stream, beatService, policy.BeatTimeout, func(direction string, n int) {
		r.counters.add(CountBeatBytes, direction, uint64(n))
	})
	if err != nil {
		return err
	}
	defer framer.release()
	sent := make(chan error, 1)
	go func() {
		defer cancel()
		sent <- r.sendBeats(ctx, framer)
	}()
	err = r.receiveBeats(ctx, framer)
	stream.Reset()
	cancel()
	return errors.Join(err, <-sent)
}

// sendBeats sends a frame whenever the loop asks for one: with each of this node's beats, and in between for urgent data.
func (r *Replica) sendBeats(ctx context.Context, f *framer) error {
	for hello := true; ; hello = false {
		var frame *wire.BeatFrame
		var sendNow <-chan struct{}
		if err := r.doIn(ctx, r.beatFrames, func(t *loop) { frame, sendNow = t.beatFrame(f.stream, hello, time.Now()) }); err != nil {
			return err
		}
		if frame == nil {
			return nil
		}
		if err := f.write(wire.MarshalBeatFrame(frame)); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-sendNow:
		}
	}
}

// beatFrame returns the next frame for stream, and a channel that signals when the one after it is due. The frame is nil if stream is no
// longer the beat stream of its link.
func (t *loop) beatFrame(stream network.Stream, hello bool, now time.Time) (*wire.BeatFrame, <-chan struct{}) {
	l := t.links.ofBeatStream(stream)
	if l == nil || t.me.Conflict {
		return nil, nil
	}
	// While the loop waits for the disk it receives nothing. The failure detector's clock stands still, so that it sees a pause
	// afterwards and does not blame the silence on the neighbours.
	me, detectorNow := &t.me.signed, t.storing
	if t.storing.IsZero() {
		t.renewBeats(now)
		me, detectorNow = &t.me.Self, now
	}
	var greeting *wire.BeatHello
	if hello {
		greeting = &wire.BeatHello{Salt: l.salt, Topics: l.beats.ourTopics}
	}
	own := liveness.Own{Chain: me.Chain, Beat: me.Beat(now.Add(beatEarly))}
	_, own.Digest, _ = t.members().state.Digest(t.r.self)
	fingerprints := make([]uint64, len(l.beats.ourTopics)) // 0 means unknown: the neighbour's hello has not named the topic
	for i, topic := range l.beats.ourTopics {
		if slices.Contains(l.beats.theirTopics, topic) && t.r.hasTopic(topic) {
			fingerprints[i] = t.links.sketch(l, t.topics[topic]).Fingerprint()
		}
	}
	f := l.beats.talk.Frame(t.live, l.owner, &own, greeting, fingerprints, detectorNow)
	l.beats.due = me.T0.Add(time.Duration(own.Beat+1) * me.Interval)
	return f, l.beats.sendNow
}

// renewBeats signs a new beat chain before the old one runs out. It also does so after the wall clock was set, because neighbours learn
// of that only from the chain.
func (t *loop) renewBeats(now time.Time) {
	lasts := t.me.Chain.Left(t.me.Beat(now)) > liveness.ReanchorLeft
	if lasts && !t.me.ClockSet(now) || t.me.Conflict {
		return
	}
	old := t.me
	t.renewChain(now)
	if err := t.resign(now); err != nil {
		t.me.Chain, t.me.T0 = old.Chain, old.T0
		t.r.log.Warn("cannot renew the beat chain", "error", err)
	}
}

// receiveBeats reads frames until the stream fails or the neighbour violates the protocol.
func (r *Replica) receiveBeats(ctx context.Context, f *framer) error {
	domain := wire.Domain{Network: r.cfg.Network, Topic: wire.Members}
	limiter := rate.NewLimiter(policy.FrameRate, policy.FrameBurst)
	for {
		if !limiter.AllowN(time.Now(), 1) {
			return fmt.Errorf("%w: more than %d frames per second", wire.ErrTooLarge, policy.FrameRate)
		}
		var frame wire.BeatFrame
		err := f.read(func(b []byte) (err error) {
			frame, err = wire.UnmarshalBeatFrame(b)
			return err
		})
		if err != nil {
			return err
		}
		announced, err := r.announcement(domain, frame.Digest)
		if err != nil {
			return err
		}
		var fault error
		if err := r.do(ctx, func(t *loop) { fault = t.handleBeatFrame(f.stream, &frame, announced, time.Now()) }); err != nil {
			return err
		}
		if fault != nil {
			return fault
		}
	}
}

// announcement verifies a signed digest and returns it as an update without entries. It returns nil if signed is nil.
func (r *Replica) announcement(domain wire.Domain, signed *wire.SignedDigest) (*wire.Verified, error) {
	if signed == nil {
		return nil, nil
	}
	digest, err := wire.UnmarshalDigest(signed.Digest)
	if err != nil {
		return nil, err
	}
	v, err := wire.Verify(domain, wire.Update{Signed: *signed, Digest: digest, Previous: digest.Version})
	if err != nil {
		return nil, err
	}
	return &v, nil
}

// handleBeatFrame processes one frame from a neighbour.
func (t *loop) handleBeatFrame(stream network.Stream, f *wire.BeatFrame, announced *wire.Verified, now time.Time) error {
	p := stream.Conn().RemotePeer()
	l := t.links.ofBeatStream(stream)
	if l == nil {
		return fmt.Errorf("beat stream of %s was replaced", p)
	}
	l.beats.Heard = now
	switch {
	case f.Hello != nil && l.beats.Greeted:
		return fmt.Errorf("%w: second hello", wire.ErrMalformed)
	case f.Hello != nil:
		l.beats.Greeted, l.beats.theirTopics = true, append([]string{}, f.Hello.Topics...)
		l.setKey(t.r.self, f.Hello.Salt)
		t.live.NeighbourUp(l.owner, now)
	case !l.beats.Greeted:
		return fmt.Errorf("%w: beats before a hello", wire.ErrMalformed)
	}
	if announced != nil {
		if announced.Update().Digest.Owner != l.owner {
			return fmt.Errorf("%w: digest of another owner on a beat stream", wire.ErrMalformed)
		}
		l.beats.Interval = announced.Update().Digest.BeatInterval
		l.beats.talk.Announced(announced.Update().Digest.BeatAnchor)
		// A root mismatch means that entries changed along with the digest. They are then pulled.
		_, _, _ = t.receive(t.members(), announced, arrival{from: p, path: "beat", heard: true, beat: beatUnder(announced, f.Beats)}, now)
	}
	l.beats.talk.Lacking(f.Unknown, t.me.Chain)
	if theirs := l.beats.talk.Fingerprints(f); theirs != nil { // the frame carries the neighbour's own beat
		t.compareFingerprints(l, theirs, now)
		t.answerBeat(l, now)
	}
	if err := t.handleBeats(l, f.Beats, now); err != nil {
		return err
	}
	t.answerProbes(l, f.Probes, now)
	t.transitions(t.live.Answers(l.owner, f.Answers, now))
	return nil
}

// beatUnder returns the first of beats that belongs to the announced chain, or nil.
func beatUnder(announced *wire.Verified, beats []wire.Beat) *wire.Beat {
	for i := range beats {
		if beats[i].Anchor == announced.Update().Digest.BeatAnchor.Name() {
			return &beats[i]
		}
	}
	return nil
}

// compareFingerprints schedules a sync if the fingerprints have differed for longer than a rumor takes to arrive.
func (t *loop) compareFingerprints(l *link, theirs []uint64, now time.Time) {
	b := l.beats
	agrees, same := true, 0
	polled := true // polls are fetching all that differs
	for i, name := range b.theirTopics {
		switch tt := t.topics[name]; {
		case !t.r.hasTopic(name):
		case theirs[i] == t.links.sketch(l, tt).Fingerprint():
			same++
		case theirs[i] != 0: // 0 means that the sender did not know this node's salt yet
			agrees, polled = false, polled && tt.pacer.Polling(now) && l.serves(tt)
		}
	}
	for _, name := range t.r.topicNames() {
		if !slices.Contains(b.theirTopics, name) && t.owners().omits(l.owner, name) {
			same++ // syncs with partners cover the topic
		}
	}
	l.Compared(agrees, same == len(t.r.topicNames()))
	if b.talk.Compared(agrees, b.Interval, now) && (!polled || !l.InSession() && t.polls.AllowSync(now)) {
		l.WantSync(now)
	}
}

// handleBeats passes beats to the failure detector. If the neighbour forges its own beat, the stream ends and its score drops. A relayed
// beat that fails verification is only counted, because the neighbour may hold a different digest of that owner.
func (t *loop) handleBeats(l *link, beats []wire.Beat, now time.Time) error {
	own, _, _ := t.members().state.Digest(l.owner)
	for i := range beats {
		outcome, transitions, err := t.live.Beat(l.owner, beats[i], now)
		t.transitions(transitions)
		if err != nil {
			t.r.counters.one(CountBeat, "forged")
			if beats[i].Anchor == own.BeatAnchor.Name() {
				t.r.cfg.Inspector.noteForgery(l.peer)
				return fmt.Errorf("%w: %w", wire.ErrMalformed, err)
			}
			continue
		}
		t.r.counters.one(CountBeat, strings.ReplaceAll(outcome.String(), " ", "_"))
		if outcome != liveness.UnknownAnchor {
			continue
		}
		if owner, ok := t.retention.provenAlive(beats[i], now); ok {
			t.wake(owner, 0, now) // the failure detector sees the owner's next beat
		} else {
			l.beats.talk.Lacks(beats[i].Anchor)
		}
	}
	return nil
}

// openBeats opens beat streams while this node has too few neighbours.
func (t *loop) openBeats(now time.Time) {
	if !t.beats() {
		return
	}
	for _, chosen := range t.neighbours.Open(t.view(now)) {
		p := PeerOf(chosen.Owner)
		t.tasks.spawn(func(ctx context.Context) { t.r.openBeats(ctx, p) })
	}
}

// dropExcessNeighbour closes the beat stream of an excess neighbour, if one is due.
func (t *loop) dropExcessNeighbour(now time.Time) {
	if l := t.links.of(t.neighbours.Excess(t.view(now))); l != nil {
		t.endBeats(l, liveness.Released)
	}
}

// beats reports whether this node sends beats: it has published itself, is not leaving, and has no duplicate identity.
func (t *loop) beats() bool {
	return t.me.Published && t.me.Status != wire.Leaving && !t.me.Conflict
}

func (r *Replica) openBeats(ctx context.Context, p peer.ID) {
	open, cancel := context.WithTimeout(network.WithAllowLimitedConn(ctx, beatService), openTimeout)
	stream, err := r.host.NewStream(open, p, r.beatProtocol())
	cancel()
	admitted := false
	if stopped := r.do(ctx, func(t *loop) {
		t.neighbours.Opened()
		admitted = err == nil && t.admitBeats(stream, true)
	}); stopped != nil || !admitted {
		if stream != nil {
			stream.Reset()
		}
		return
	}
	defer resetWith(ctx, stream)()
	r.runBeats(ctx, stream)
}

// serveBeats handles an inbound beat stream.
func (r *Replica) serveBeats(ctx context.Context, stream network.Stream) {
	admitted := false
	if err := r.do(ctx, func(t *loop) { admitted = t.admitBeats(stream, false) }); err != nil || !admitted {
		r.counters.one(CountBeat, "refused")
		stream.Reset()
		return
	}
	r.runBeats(ctx, stream)
}

// admitBeats makes stream the beat stream of its link if the policy admits it, and reports whether it did.
func (t *loop) admitBeats(stream network.Stream, opened bool) bool {
	l := t.link(stream.Conn().RemotePeer())
	if l == nil || !l.isOwner() {
		return false
	}
	now := time.Now()
	if !t.neighbours.Admits(t.view(now), l.Peer, opened) {
		return false
	}
	if l.beats != nil {
		t.tasks.resetStream(l.beats.stream) // the end of the old stream does not affect the new one
	}
	if !t.beats() {
		return false
	}
	l.beats = &beatLink{
		stream: stream, ourTopics: t.r.topicNames(), learnAt: now.Add(portLearnDelay), resets: probe.IsTCP(stream.Conn().RemoteMultiaddr()),
		sendNow: make(chan struct{}, 1), extra: rate.NewLimiter(policy.ExtraRate, policy.ExtraBurst),
	}
	l.StartBeats(&l.beats.BeatStream, opened, t.me.Interval, now)
	t.r.host.ConnManager().Protect(l.peer, beatService) // a neighbour that the connection manager trims would look lost
	return true
}
