package sim

import (
	"cmp"
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	beatTimeout = 30 * time.Second // for one frame: three of the slowest beats

	neighboursWanted = 4 // beat streams that a node opens until it has so many
	neighboursMax    = 8 // beat streams that it keeps when others open them
	beatRetry        = 3 * time.Second

	frameRate  = 10 // frames a second on one stream
	frameBurst = 20 // at one time: what the network may have held back
)

// beatLink is a running beat stream with a neighbour, at one of its sides.
type beatLink struct {
	p        *process
	link     *link
	stream   *stream
	opened   bool // by this node
	returned bool // to the place that was held for it
	hello    bool // theirs has come
	greeted  bool // ours has gone
	same     bool // its last fingerprints were ours
	talk     liveness.Stream
	rate     *rate.Limiter // of its frames
	extra    *rate.Limiter // of frames that are sent sooner than the next beat
	began    time.Time     // when it was admitted
	heard    time.Time     // when its last frame came
	interval time.Duration // of its beats, as signed
}

// late says whether a beat is overdue.
func (b *beatLink) late(now time.Time) bool { return now.Sub(b.heard) >= b.interval*3/2 }

// openBeats opens beat streams while there are too few.
func (p *process) openBeats(now time.Time) {
	if !p.takesPart() {
		return
	}
	for running := p.neighbours(); running < neighboursWanted; running++ {
		l := p.toAsk(now)
		if l == nil {
			return
		}
		l.beatsAt = now.Add(beatRetry + time.Duration(p.rng.Int64N(int64(beatRetry))))
		b := p.newBeatLink(l, true)
		b.stream = l.open(b, (*process).serveBeats)
		p.sendBeat(l, now)
	}
}

// toAsk is a peer that may be asked for beats now, or nil. Who has just ended them comes last.
func (p *process) toAsk(now time.Time) *link {
	may := func(l *link) bool { return l.beats == nil && !l.peer.follows && !now.Before(l.beatsAt) }
	if l := p.randomLink(func(l *link) bool { return may(l) && now.Sub(l.parted) >= liveness.GuestReturn }); l != nil {
		return l
	}
	return p.randomLink(may)
}

// spareBeats gives up a beat stream now and then, while there are more than this node wants.
func (p *process) spareBeats(now time.Time) {
	punctual := func(l *link) bool { return l.beats != nil && !l.beats.late(now) }
	if !p.surplus.Due(p.countLinks(punctual)-neighboursWanted, now, p.rng) {
		return
	}
	if l := p.randomLink(func(l *link) bool { return punctual(l) && l.beats.dispensable(now) }); l != nil {
		if !l.beats.opened {
			l.heldUntil = now.Add(liveness.GuestReturn)
		}
		p.endBeats(l, liveness.Released)
	}
}

// dispensable says whether b may be given up: see liveness.GuestStay.
func (b *beatLink) dispensable(now time.Time) bool {
	senior := func(l *link) bool {
		return l.beats != nil && !l.beats.opened && cmp.Or(l.beats.began.Compare(b.began), l.owner.Compare(b.link.owner)) < 0
	}
	return b.hello && (b.opened || !b.returned && now.Sub(b.began) >= liveness.GuestStay && b.p.countLinks(senior) >= neighboursWanted)
}

// placed says whether l has a beat stream, or a place is held for one.
func (l *link) placed(now time.Time) bool { return l.beats != nil || now.Before(l.heldUntil) }

// takesPart says whether this node beats: it has published, does not leave, and its identity is its own.
func (p *process) takesPart() bool {
	return p.me.Published && p.me.Status != wire.Leaving && !p.me.Conflict
}

func (p *process) newBeatLink(l *link, opened bool) *beatLink {
	now := p.s.now()
	l.beats = &beatLink{
		p: p, link: l, opened: opened, began: now, returned: now.Before(l.heldUntil), heard: now, interval: p.me.Interval,
		rate: rate.NewLimiter(frameRate, frameBurst), extra: rate.NewLimiter(extraRate, extraBurst),
	}
	return l.beats
}

// serveBeats takes a beat stream that the other side opened, if it is admitted. When both sides opened one, that of the
// smaller owner stays.
func (p *process) serveBeats(st *stream) receiver {
	l, now := st.linkOf(p), p.s.now()
	switch {
	case !p.has(l) || !p.takesPart():
		return nil
	case !l.placed(now) && p.countLinks(func(l *link) bool { return l.placed(now) }) >= neighboursMax:
		return nil
	case l.beats != nil:
		// One that is quiet may belong to a process that was.
		if oursStays := p.node.id.Compare(l.owner) < 0; l.beats.opened && oursStays && !l.beats.late(now) {
			return nil
		}
		l.beats.stream.reset(l.side)
	}
	b := p.newBeatLink(l, false)
	b.stream = st
	p.s.after(0, p, func() {
		if l.beats == b {
			p.sendBeat(l, p.s.now())
		}
	})
	return b
}

func (p *process) neighbours() int {
	return p.countLinks(func(l *link) bool { return l.beats != nil })
}

func (p *process) countLinks(which func(*link) bool) (n int) {
	for _, l := range p.links {
		if l != nil && which(l) {
			n++
		}
	}
	return n
}

// scheduleBeats has the next own beat go to every neighbour when it is due.
func (p *process) scheduleBeats(now time.Time) {
	next := p.me.T0.Add(time.Duration(p.me.Beat(now)+1) * p.me.Interval).Sub(now)
	if next <= 0 {
		next = p.me.Interval // the chain has run out: it may not be renewed
	}
	p.s.after(next, p, func() {
		now := p.s.now()
		for _, l := range p.links {
			if l != nil && l.beats != nil {
				p.sendBeat(l, now)
			}
		}
		p.renewBeats(now)
		p.scheduleBeats(now)
	})
}

// sendBeat sends the next frame to one neighbour.
func (p *process) sendBeat(l *link, now time.Time) {
	p.renewBeats(now)
	b := l.beats
	var hello *wire.BeatHello
	if !b.greeted {
		hello = &wire.BeatHello{Salt: l.salt, Topics: topicNames[:]}
		b.greeted = true
	}
	own := liveness.Own{Chain: p.me.Chain, Beat: p.me.Beat(now)}
	_, own.Digest, _ = p.topic[members].state.Digest(p.node.id)
	f := b.talk.Frame(p.live, l.owner, &own, hello, p.fingerprints(l), now)
	if p.node.replays {
		f.Beats = p.addOld(f.Beats)
	}
	n := b.stream.send(l.side, f, len(wire.MarshalBeatFrame(f)))
	p.node.Beats++
	p.node.BeatBytes += uint64(n)
}

// fingerprints are those of this node's topics for l.
func (p *process) fingerprints(l *link) []uint64 {
	all := make([]uint64, topics) // 0 until their hello: it says nothing
	if l.beats.hello {
		for i := range all {
			all[i] = p.sketch(l, i).Fingerprint()
		}
	}
	return all
}

const (
	replayed = 8    // old beats in each frame of who replays them
	maxOld   = 4096 // that it remembers
)

// addOld puts some of the beats that came beside those that are sent.
func (p *process) addOld(beats []wire.Beat) []wire.Beat {
	for range min(replayed, wire.MaxFrameBeats-len(beats)) {
		if len(p.old) > 0 {
			beats = append(beats, p.old[p.rng.IntN(len(p.old))])
		}
	}
	return beats
}

// keep remembers beats to replay.
func (p *process) keep(beats []wire.Beat) {
	for _, b := range beats {
		if len(p.old) < maxOld {
			p.old = append(p.old, b)
		} else {
			p.old[p.rng.IntN(maxOld)] = b
		}
	}
}

// renewBeats signs a new chain before the old one runs out.
func (p *process) renewBeats(now time.Time) {
	if p.me.Chain.Left(p.me.Beat(now)) > liveness.ReanchorLeft || p.me.Conflict {
		return
	}
	p.renewChain(now)
	p.commitOwn(p.topic[members], nil, now)
}

// receive implements receiver: one frame of a neighbour.
func (b *beatLink) receive(frame any) {
	f, p, l := frame.(*wire.BeatFrame), b.p, b.link
	if l.beats != b {
		return
	}
	now := p.s.now()
	if !b.rate.AllowN(now, 1) {
		p.neighbourLost(l)
		return
	}
	b.heard = now
	if f.Hello != nil {
		b.begin(f.Hello, now)
	}
	if f.Digest != nil && !b.announced(f.Digest, now) {
		return
	}
	b.talk.Lacking(f.Unknown, p.me.Chain)
	b.compare(b.talk.Fingerprints(f), now)
	b.takeBeats(f.Beats, now)
	p.takeProbes(l, f.Probes, now)
	p.transitions(p.live.Answers(l.owner, f.Answers, now))
}

// ended implements receiver.
func (b *beatLink) ended(bool) {
	if b.link.beats == b {
		b.p.neighbourLost(b.link)
	}
}

// begin takes the neighbour's hello: both salts are known, so fingerprints can be kept.
func (b *beatLink) begin(hello *wire.BeatHello, now time.Time) {
	l := b.link
	b.hello = true
	l.key = reconcile.LinkKey(b.p.node.id, l.salt, l.owner, hello.Salt)
	b.p.live.NeighbourUp(l.owner, now)
}

// announced takes the digest that comes before the first beat under its anchor.
func (b *beatLink) announced(signed *wire.SignedDigest, now time.Time) bool {
	t := b.p.topic[members]
	digest, err := wire.UnmarshalDigest(signed.Digest)
	if err == nil {
		var v *wire.Verified
		if v, err = b.p.s.verify(t, &wire.Update{Signed: *signed, Digest: digest, Previous: digest.Version}); err == nil {
			b.interval = digest.BeatInterval
			b.talk.Announced(digest.BeatAnchor)
			// A root mismatch means that entries changed with the digest: they are pulled.
			_, _, _ = b.p.receive(t, v, arrival{from: b.link, by: byBeat, heard: true}, now)
			return true
		}
	}
	b.p.s.fail("node %d announced a digest that does not verify: %v", b.link.peer.index, err)
	return false
}

// compare starts a sync when fingerprints have differed for longer than a rumor takes.
func (b *beatLink) compare(theirs []uint64, now time.Time) {
	if len(theirs) != topics {
		return // a frame without a beat
	}
	agrees := true
	b.same = true
	for i := range theirs {
		same := theirs[i] == b.p.sketch(b.link, i).Fingerprint()
		agrees, b.same = agrees && (same || theirs[i] == 0), b.same && same
	}
	if agrees {
		b.link.syncPause = 0 // the next difference is a new one
	}
	if b.talk.Compared(agrees, b.interval, now) {
		b.p.wantSync(b.link, now)
	}
}

// takeBeats gives beats to the failure detector.
func (b *beatLink) takeBeats(beats []wire.Beat, now time.Time) {
	if b.p.node.replays {
		b.p.keep(beats)
	}
	for i := range beats {
		outcome, transitions, err := b.p.live.Beat(b.link.owner, beats[i], now)
		b.p.transitions(transitions)
		if err != nil {
			b.p.node.BeatsForged++
		}
		if outcome == liveness.UnknownAnchor {
			b.talk.Lacks(beats[i].Anchor)
		}
	}
}
