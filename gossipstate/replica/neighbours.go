package replica

import (
	"cmp"
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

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
func (t *table) openBeats(now time.Time) {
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
func (t *table) toAsk(now time.Time) *link {
	may := func(l *link) bool { return l.takesBeats && l.beats == nil && !now.Before(l.beatsAt) }
	if l := t.randomLink(func(l *link) bool { return may(l) && !l.justParted(now) }); l != nil {
		return l
	}
	return t.randomLink(may)
}

// askAgain has those who refused beats asked again soon: a neighbour has gone, and they may have lost one too.
func (t *table) askAgain(now time.Time) {
	for _, l := range t.links {
		if l.beatsPause > beatRetry && l.beatsAt.Sub(now) > beatRetry {
			l.beatsAt = now.Add(time.Duration(t.rng.Int64N(int64(beatRetry))))
		}
		l.beatsPause = 0
	}
}

// spareBeats gives up a beat stream now and then, while there are more than this node wants. Newcomers make nobody superfluous: else
// they could take the place of all others. Nor does who is late, and it keeps its watchers.
func (t *table) spareBeats(now time.Time) {
	reliable := t.beating(func(l *link) bool { return t.elder(l.owner) && !l.beats.late(now) })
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
func (t *table) dispensable(l *link, now time.Time) bool {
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
func (t *table) beats() bool {
	return t.me.published && t.me.status != wire.Leaving && !t.me.conflict
}

func (r *Replica) openBeats(ctx context.Context, p peer.ID) {
	open, cancel := context.WithTimeout(network.WithAllowLimitedConn(ctx, beatService), openTimeout)
	stream, err := r.host.NewStream(open, p, r.beatProtocol())
	cancel()
	admitted := false
	if stopped := r.do(ctx, func(t *table) {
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
	if err := r.do(ctx, func(t *table) { admitted = t.admitBeats(stream, false) }); err != nil || !admitted {
		r.counters.one(CountBeat, "refused")
		stream.Reset()
		return
	}
	r.runBeats(ctx, stream)
}

// admitBeats makes stream the beat stream of its link. When both sides opened one, that of the smaller owner stays.
func (t *table) admitBeats(stream network.Stream, opened bool) bool {
	l := t.link(stream.Conn().RemotePeer())
	if l == nil {
		return false
	}
	now := time.Now()
	if l.beats != nil {
		oursStays := t.r.self.Compare(l.owner) < 0
		quiet := l.beats.late(now) // it may belong to a process that was
		if l.beats.opened == opened || l.beats.opened != oursStays || quiet {
			t.reset(l.beats.stream) // it is broken, or gives way; its end will not touch the new one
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
		interval: t.me.interval, learnAt: now.Add(learnFirst), resets: isTCP(stream.Conn().RemoteMultiaddr()),
		hurry: make(chan struct{}, 1), extra: rate.NewLimiter(extraRate, extraBurst),
	}
	t.r.host.ConnManager().Protect(l.peer, beatService) // whom a connection manager cuts off looks lost
	return true
}

// crowded says whether l's peer may not open one more beat stream. Newcomers get half of the places.
func (t *table) crowded(l *link, now time.Time) bool {
	if l.awaited(now) {
		return false
	}
	most, taken := t.r.cfg.Neighbours*neighboursMax/neighboursWanted, 0
	for _, other := range t.links {
		if other.beats != nil || other.awaited(now) {
			taken++
		}
	}
	return taken >= most || !t.elder(l.owner) && t.newcomers() >= most/2
}

// neighbours counts the peers that this node beats with.
func (t *table) neighbours() int { return t.beating(func(*link) bool { return true }) }

// newcomers counts those of them that are no old friends.
func (t *table) newcomers() int { return t.beating(func(l *link) bool { return !t.elder(l.owner) }) }

func (t *table) beating(which func(*link) bool) (n int) {
	for _, l := range t.links {
		if l.beats != nil && which(l) {
			n++
		}
	}
	return n
}
