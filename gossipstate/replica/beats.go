package replica

import (
	"cmp"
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

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/probe"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	beatService = "p2pnode.beat"
	beatTimeout = 30 * time.Second // for one frame: three of the slowest beats

	frameRate  = 10  // frames a second on one stream: twice the fastest beats
	frameBurst = 300 // at one time: what comes together when this node was stopped, for beatTimeout at most
)

// beatLink is a running beat stream with a neighbour.
type beatLink struct {
	stream      network.Stream
	opened      bool      // by this node
	began       time.Time // when it was admitted
	returned    bool      // to the place that was held for it: it has nobody else
	ourTopics   []string  // in the order of our fingerprints
	theirTopics []string  // in the order of theirs; nil before their hello
	talk        liveness.Stream
	heard       time.Time     // when its last frame came
	agrees      bool          // its last fingerprints were ours
	same        int           // topics on which they showed that
	interval    time.Duration // of its beats, as signed
	due         time.Time     // when the next own beat is due that it has not been told; zero before the first frame
	answered    bool          // the next own beat waits for one of its: see answer

	port    multiaddr.Multiaddr // TCP address at which the neighbour has answered under its key; nil: none is known
	learnAt time.Time           // not before it, look for one
	knocked time.Time           // last knock there because a beat was late
	resets  bool                // its connection is by TCP, which its kernel ends with the process: no need to knock

	hurry chan struct{} // holds a token while a frame is to go at once
	extra *rate.Limiter // of such frames
}

// late says whether a beat is overdue.
func (b *beatLink) late(now time.Time) bool { return now.Sub(b.heard) >= b.interval*3/2 }

// runBeats sends and takes beats until the stream breaks.
func (r *Replica) runBeats(ctx context.Context, stream network.Stream) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := stream.Conn().RemotePeer()
	err := r.exchangeBeats(ctx, cancel, stream)
	stream.Reset()
	if r.countFault(err) {
		r.counters.one(CountBeat, "malformed")
	}
	r.do(context.WithoutCancel(ctx), func(t *loop) { t.beatsEnded(p, stream) })
}

func (r *Replica) exchangeBeats(ctx context.Context, cancel context.CancelFunc, stream network.Stream) error {
	framer, err := newFramer(stream, beatService, beatTimeout, func(direction string, n int) {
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
	err = r.takeBeats(ctx, framer)
	stream.Reset()
	cancel()
	return errors.Join(err, <-sent)
}

// sendBeats sends a frame whenever the table wants one: with each own beat, and between them with what should not wait.
func (r *Replica) sendBeats(ctx context.Context, f *framer) error {
	for hello := true; ; hello = false {
		var frame *wire.BeatFrame
		var hurry <-chan struct{}
		if err := r.do(ctx, func(t *loop) { frame, hurry = t.beatFrame(f.stream, hello, time.Now()) }); err != nil {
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
		case <-hurry:
		}
	}
}

// beatFrame is the next frame for the link that stream belongs to, and what tells that it is time for the one after it. Nil when the
// stream is not the link's any more.
func (t *loop) beatFrame(stream network.Stream, hello bool, now time.Time) (*wire.BeatFrame, <-chan struct{}) {
	l := t.links[stream.Conn().RemotePeer()]
	if l == nil || l.beats == nil || l.beats.stream != stream || t.me.Conflict {
		return nil, nil
	}
	t.renewBeats(now)
	var greeting *wire.BeatHello
	if hello {
		greeting = &wire.BeatHello{Salt: l.salt, Topics: l.beats.ourTopics}
	}
	own := liveness.Own{Chain: t.me.Chain, Beat: t.me.Beat(now.Add(beatEarly))}
	_, own.Digest, _ = t.members().state.Digest(t.r.self)
	f := l.beats.talk.Frame(t.live, l.owner, &own, greeting, t.fingerprints(l), now)
	l.beats.due = t.me.T0.Add(time.Duration(own.Beat+1) * t.me.Interval)
	return f, l.beats.hurry
}

// fingerprints are those of this node's topics for l.
func (t *loop) fingerprints(l *link) []uint64 {
	var all []uint64
	for _, topic := range l.beats.ourTopics {
		var fingerprint uint64 // 0 until their hello: it says nothing
		if slices.Contains(l.beats.theirTopics, topic) {
			fingerprint = t.sketch(l, t.topics[topic]).Fingerprint()
		}
		all = append(all, fingerprint)
	}
	return all
}

// renewBeats signs a new chain before the old one runs out, and when the wall clock was set: neighbours know that by the chain alone.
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

// takeBeats reads frames until the stream breaks or the neighbour breaks a rule.
func (r *Replica) takeBeats(ctx context.Context, f *framer) error {
	domain := wire.Domain{Network: r.cfg.Network, Topic: wire.Members}
	limiter := rate.NewLimiter(frameRate, frameBurst)
	for {
		if !limiter.AllowN(time.Now(), 1) {
			return fmt.Errorf("%w: over %d frames a second", wire.ErrTooLarge, frameRate)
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
		if err := r.do(ctx, func(t *loop) { fault = t.takeBeatFrame(f.stream, &frame, announced, time.Now()) }); err != nil {
			return err
		}
		if fault != nil {
			return fault
		}
	}
}

// announcement is the update that says no more than digest; nil for nil.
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

// takeBeatFrame applies one frame of a neighbour.
func (t *loop) takeBeatFrame(stream network.Stream, f *wire.BeatFrame, announced *wire.Verified, now time.Time) error {
	p := stream.Conn().RemotePeer()
	l := t.links[p]
	if l == nil || l.beats == nil || l.beats.stream != stream {
		return fmt.Errorf("beat stream of %s was replaced", p)
	}
	l.beats.heard = now
	if f.Hello != nil {
		if err := t.beatsBegin(l, f.Hello, now); err != nil {
			return err
		}
	} else if l.beats.theirTopics == nil {
		return fmt.Errorf("%w: beats before a hello", wire.ErrMalformed)
	}
	if announced != nil {
		if announced.Update().Digest.Owner != l.owner {
			return fmt.Errorf("%w: digest of another owner on a beat stream", wire.ErrMalformed)
		}
		l.beats.interval = announced.Update().Digest.BeatInterval
		l.beats.talk.Announced(announced.Update().Digest.BeatAnchor)
		// A root mismatch means that entries changed with the digest: they are pulled.
		_, _, _ = t.receive(t.members(), announced, arrival{from: p, path: "beat", heard: true, beat: beatUnder(announced, f.Beats)}, now)
	}
	l.beats.talk.Lacking(f.Unknown, t.me.Chain)
	if theirs := l.beats.talk.Fingerprints(f); theirs != nil { // with its own beat
		t.compareFingerprints(l, theirs, now)
		t.answerBeat(l, now)
	}
	if err := t.takeBeatsOf(l, f.Beats, now); err != nil {
		return err
	}
	t.answerProbes(l, f.Probes, now)
	t.transitions(t.live.Answers(l.owner, f.Answers, now))
	return nil
}

// beatUnder is the first of beats that names the anchor of what was announced, nil when there is none.
func beatUnder(announced *wire.Verified, beats []wire.Beat) *wire.Beat {
	for i := range beats {
		if beats[i].Anchor == announced.Update().Digest.BeatAnchor.Name() {
			return &beats[i]
		}
	}
	return nil
}

// beatsBegin takes the neighbour's hello: both salts are known, so fingerprints can be kept.
func (t *loop) beatsBegin(l *link, hello *wire.BeatHello, now time.Time) error {
	if l.beats.theirTopics != nil {
		return fmt.Errorf("%w: second hello", wire.ErrMalformed)
	}
	l.beats.theirTopics = append([]string{}, hello.Topics...)
	t.keyed(l, hello.Salt)
	t.live.NeighbourUp(l.owner, now)
	return nil
}

// compareFingerprints starts a sync when they have differed for longer than a rumor takes.
func (t *loop) compareFingerprints(l *link, theirs []uint64, now time.Time) {
	b := l.beats
	b.agrees, b.same = true, 0
	for i, name := range b.theirTopics {
		switch tt := t.topics[name]; {
		case tt == nil:
		case theirs[i] == t.sketch(l, tt).Fingerprint():
			b.same++
		case theirs[i] != 0: // 0 was sent before the sender knew our salt: it says nothing
			b.agrees = false
		}
	}
	if b.agrees {
		l.syncPause = 0 // the next difference is a new one
	}
	if b.talk.Compared(b.agrees, b.interval, now) {
		t.wantSync(l, now)
	}
}

// takeBeatsOf gives beats to the failure detector. A forged one of the neighbour itself ends the stream and costs it score.
// One that it relays is counted: it may hold another digest of the owner than this node.
func (t *loop) takeBeatsOf(l *link, beats []wire.Beat, now time.Time) error {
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
		if outcome == liveness.UnknownAnchor && t.wakeByBeat(beats[i], now) {
			continue // from the next one on it counts
		}
		if outcome == liveness.UnknownAnchor {
			l.beats.talk.Lacks(beats[i].Anchor)
		}
	}
	return nil
}

// beatsEnded follows the end of a beat stream, unless another has taken its place.
func (t *loop) beatsEnded(p peer.ID, stream network.Stream) {
	l := t.links[p]
	if l == nil || l.beats == nil || l.beats.stream != stream {
		return
	}
	t.neighbourLost(l)
}

// Who beats with whom: each node opens some beat streams, takes some more, and gives up what it can do without.

const (
	neighboursWanted = 4 // beat streams that this node opens until it has so many: the default of Config.Neighbours
	neighboursMax    = 8 // beat streams that it keeps then when others open them
	openTimeout      = 5 * time.Second

	// A peer is asked for beats again after beatRetry; the pause doubles up to beatRetryMax while that comes to nothing, as with one that
	// has all the neighbours it takes, unless this node has none. Each is drawn from itself to twice that. Asking costs about 1 KB.
	beatRetry    = 3 * time.Second
	beatRetryMax = time.Minute
)

// openBeats opens beat streams while there are too few.
func (t *loop) openBeats(now time.Time) {
	if !t.beats() {
		return
	}
	for running := t.beatsOpening + t.neighbours(); running < t.r.cfg.Neighbours; running++ {
		l := t.toAsk(now)
		if l == nil {
			return
		}
		if t.neighbours() == 0 {
			l.beatsPause = 0
		}
		l.beatsPause = min(max(2*l.beatsPause, beatRetry), beatRetryMax)
		l.beatsAt = now.Add(l.beatsPause + time.Duration(t.rng.Int64N(int64(l.beatsPause))))
		t.beatsOpening++
		p := l.peer
		t.tasks.spawn(func(ctx context.Context) { t.r.openBeats(ctx, p) })
	}
}

// toAsk is a peer that may be asked for beats now, or nil. Who has just ended them comes last.
func (t *loop) toAsk(now time.Time) *link {
	may := func(l *link) bool { return l.takesBeats && l.beats == nil && !now.Before(l.beatsAt) }
	if l := t.randomLink(func(l *link) bool { return may(l) && !l.justParted(now) }); l != nil {
		return l
	}
	return t.randomLink(may)
}

// askAgain has those who refused beats asked again soon: a neighbour has gone, and they may have lost one too.
func (t *loop) askAgain(now time.Time) {
	for _, l := range t.links {
		if l.beatsPause > beatRetry && l.beatsAt.Sub(now) > beatRetry {
			l.beatsAt = now.Add(time.Duration(t.rng.Int64N(int64(beatRetry))))
		}
		l.beatsPause = 0
	}
}

// spareBeats gives up a beat stream now and then, while there are more than this node wants. Newcomers make nobody superfluous: else
// they could take the place of all others. Nor does who is late, and it keeps its watchers.
func (t *loop) spareBeats(now time.Time) {
	reliable := t.beating(func(l *link) bool { return t.established(l.owner) && !l.beats.late(now) })
	if !t.surplus.Due(reliable-t.r.cfg.Neighbours, now, t.rng) {
		return
	}
	if l := t.randomLink(func(l *link) bool { return t.dispensable(l, now) }); l != nil {
		if !l.beats.opened {
			l.heldUntil = now.Add(liveness.GuestReturn)
		}
		t.endBeats(l, liveness.Released)
	}
}

// dispensable says whether l has a beat stream that may be given up: see liveness.GuestStay.
func (t *loop) dispensable(l *link, now time.Time) bool {
	b := l.beats
	if b == nil || b.theirTopics == nil || b.late(now) {
		return false
	}
	senior := func(other *link) bool {
		return !other.beats.opened && cmp.Or(other.beats.began.Compare(b.began), other.owner.Compare(l.owner)) < 0
	}
	return b.opened || !b.returned && now.Sub(b.began) >= liveness.GuestStay && t.beating(senior) >= t.r.cfg.Neighbours
}

// justParted says whether l's beat stream ended a moment ago, and not by this node's will.
func (l *link) justParted(now time.Time) bool { return now.Sub(l.parted) < liveness.GuestReturn }

// awaited says whether a place is held for l: see liveness.GuestReturn.
func (l *link) awaited(now time.Time) bool { return l.beats == nil && now.Before(l.heldUntil) }

// beats says whether this node beats: it has published, does not leave, and its identity is its own.
func (t *loop) beats() bool {
	return t.me.Published && t.me.Status != wire.Leaving && !t.me.Conflict
}

func (r *Replica) openBeats(ctx context.Context, p peer.ID) {
	open, cancel := context.WithTimeout(network.WithAllowLimitedConn(ctx, beatService), openTimeout)
	stream, err := r.host.NewStream(open, p, r.beatProtocol())
	cancel()
	admitted := false
	if stopped := r.do(ctx, func(t *loop) {
		t.beatsOpening--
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

// serveBeats is the handler of beat streams that others open.
func (r *Replica) serveBeats(ctx context.Context, stream network.Stream) {
	admitted := false
	if err := r.do(ctx, func(t *loop) { admitted = t.admitBeats(stream, false) }); err != nil || !admitted {
		r.counters.one(CountBeat, "refused")
		stream.Reset()
		return
	}
	r.runBeats(ctx, stream)
}

// admitBeats makes stream the beat stream of its link. When both sides opened one, that of the smaller owner stays.
func (t *loop) admitBeats(stream network.Stream, opened bool) bool {
	l := t.link(stream.Conn().RemotePeer())
	if l == nil {
		return false
	}
	now := time.Now()
	if l.beats != nil {
		oursStays := t.r.self.Compare(l.owner) < 0
		quiet := l.beats.late(now) // it may belong to a process that was
		if l.beats.opened == opened || l.beats.opened != oursStays || quiet {
			t.resetStream(l.beats.stream) // it is broken, or gives way; its end will not touch the new one
		} else {
			return false
		}
	} else if !opened && t.crowded(l, now) {
		return false
	}
	if !t.beats() {
		return false
	}
	l.beats = &beatLink{
		stream: stream, opened: opened, began: now, returned: l.awaited(now), ourTopics: t.r.topics, heard: now,
		interval: t.me.Interval, learnAt: now.Add(portLearnDelay), resets: probe.IsTCP(stream.Conn().RemoteMultiaddr()),
		hurry: make(chan struct{}, 1), extra: rate.NewLimiter(extraRate, extraBurst),
	}
	t.r.host.ConnManager().Protect(l.peer, beatService) // whom a connection manager cuts off looks lost
	return true
}

// crowded says whether l's peer may not open one more beat stream. Newcomers get half of the places.
func (t *loop) crowded(l *link, now time.Time) bool {
	if l.awaited(now) {
		return false
	}
	most, taken := t.r.cfg.Neighbours*neighboursMax/neighboursWanted, 0
	for _, other := range t.links {
		if other.beats != nil || other.awaited(now) {
			taken++
		}
	}
	return taken >= most || !t.established(l.owner) && t.newcomers() >= most/2
}

// neighbours counts the peers that this node beats with.
func (t *loop) neighbours() int { return t.beating(func(*link) bool { return true }) }

// newcomers counts those of them that are no old friends.
func (t *loop) newcomers() int {
	return t.beating(func(l *link) bool { return !t.established(l.owner) })
}

func (t *loop) beating(which func(*link) bool) (n int) {
	for _, l := range t.links {
		if l.beats != nil && which(l) {
			n++
		}
	}
	return n
}
