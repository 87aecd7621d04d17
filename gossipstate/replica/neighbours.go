package replica

import (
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
		l := t.randomLink(func(l *link) bool { return l.takesBeats && l.beats == nil && !now.Before(l.beatsAt) })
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

// askAgain has those who refused beats asked again soon: a neighbour has gone, and they may have lost one too.
func (t *table) askAgain(now time.Time) {
	for _, l := range t.links {
		if l.beatsPause > beatRetry && l.beatsAt.Sub(now) > beatRetry {
			l.beatsAt = now.Add(time.Duration(t.rng.Int64N(int64(beatRetry))))
		}
		l.beatsPause = 0
	}
}

// spareBeats gives up a beat stream that this node opened, now and then, while others have opened enough. Newcomers make nobody
// superfluous: else they could take the place of all others. Nor does who is late, and it keeps its watchers.
func (t *table) spareBeats(now time.Time) {
	reliable := t.beating(func(l *link) bool { return t.elder(l.owner) && !l.beats.late(now) })
	if !t.surplus.Due(reliable-t.r.cfg.Neighbours, now, t.rng) {
		return
	}
	dispensable := func(l *link) bool {
		return l.beats != nil && l.beats.opened && l.beats.theirTopics != nil && !l.beats.late(now)
	}
	if l := t.randomLink(dispensable); l != nil {
		t.endBeats(l, liveness.Released)
	}
}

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
	if l.beats != nil {
		oursStays := t.r.self.Compare(l.owner) < 0
		quiet := l.beats.late(time.Now()) // it may belong to a process that was
		if l.beats.opened == opened || l.beats.opened != oursStays || quiet {
			t.reset(l.beats.stream) // it is broken, or gives way; its end will not touch the new one
		} else {
			return false
		}
	} else if !opened && t.crowded(l) {
		return false
	}
	if !t.beats() {
		return false
	}
	now := time.Now()
	l.beats = &beatLink{
		stream: stream, opened: opened, ourTopics: t.r.topics, heard: now, interval: t.me.interval,
		learnAt: now.Add(learnFirst), resets: isTCP(stream.Conn().RemoteMultiaddr()), hurry: make(chan struct{}, 1),
		extra: rate.NewLimiter(extraRate, extraBurst),
	}
	t.r.host.ConnManager().Protect(l.peer, beatService) // whom a connection manager cuts off looks lost
	return true
}

// crowded says whether l's peer may not open one more beat stream. Newcomers get half of the places.
func (t *table) crowded(l *link) bool {
	most := t.r.cfg.Neighbours * neighboursMax / neighboursWanted
	return t.neighbours() >= most || !t.elder(l.owner) && t.newcomers() >= most/2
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
