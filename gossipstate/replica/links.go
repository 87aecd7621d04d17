package replica

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mrand "math/rand/v2"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/host/eventbus"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// syncPauseMin to Config.AntiEntropy is the pause before the next sync with a peer with which one repaired nothing.
	syncPauseMin = 700 * time.Millisecond
	// syncAlone is how long a sync with one peer keeps others waiting: several at one time would each bring the same.
	syncAlone = time.Second
	// yieldSync is how long the larger peer waits for the smaller one's sync on a new connection.
	yieldSync = 1500 * time.Millisecond
	// yieldCut is how long the larger peer waits after a session that a budget has cut, lest both send the rest.
	yieldCut = 300 * time.Millisecond
	// backstopRest is about the time between two backstops while beats show that nothing differs. With its stream and the headers
	// of its packets a sync between equal replicas costs 1 KB (measured). Guess.
	backstopRest = time.Minute
)

// link is what the table knows about one peer.
type link struct {
	peer  peer.ID
	owner gossipstate.ID
	salt  wire.Salt // our share of the link key, while the peer is connected
	beats *beatLink // nil while no beat stream runs

	key      reconcile.Key                // zero until the peer's share is known
	sketches map[string]*reconcile.Sketch // per topic, made when they are needed first

	speaks    bool // it is connected and on our network
	syncing   bool
	syncAt    time.Time // zero: none is due
	syncPause time.Duration
	served    *rate.Limiter // syncs it may open
	asked     *rate.Limiter // probes that may cause a dial
	serving   int           // syncs it has open

	// wasted is how many bytes of strangers' state our syncs got from it, less what it took since then to name owners: see missing.
	wasted int

	// giving is what syncs that run at one time have sent: both sides may begin one at once.
	giving map[pullKey]gossipstate.Digest

	takesBeats bool          // followers do not
	beatsAt    time.Time     // not before it, open a beat stream
	beatsPause time.Duration // after the last time that it was asked for one
	parted     time.Time     // when its last beat stream ended, unless this node gave that up
	heldUntil  time.Time     // until then its place is held: this node gave it up as a guest
}

// link is the link of p, made when there is none; nil for a peer without an Ed25519 identity, which cannot be an owner.
func (t *loop) link(p peer.ID) *link {
	l := t.links[p]
	if l == nil {
		owner, err := OwnerOf(p)
		if err != nil {
			return nil
		}
		l = &link{peer: p, owner: owner, served: rate.NewLimiter(syncRate, syncBurst), asked: rate.NewLimiter(probeRate, probeBurst)}
		rand.Read(l.salt[:])
		t.links[p] = l
	}
	return l
}

// subscribeHost asks the host for the events that make and end links.
func (r *Replica) subscribeHost() (event.Subscription, error) {
	sub, err := r.host.EventBus().Subscribe([]any{
		new(event.EvtPeerIdentificationCompleted), new(event.EvtPeerProtocolsUpdated), new(event.EvtPeerConnectednessChanged),
	}, eventbus.BufSize(1024), eventbus.Name("p2pnode/replica"))
	if err != nil {
		return nil, fmt.Errorf("subscribing to host events: %w", err)
	}
	return sub, nil
}

// followHost keeps the links in step with the host's connections.
func (r *Replica) followHost(ctx context.Context, sub event.Subscription) {
	defer sub.Close()
	for _, p := range r.host.Network().Peers() {
		r.do(ctx, func(t *loop) { t.connected(p) })
	}
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-sub.Out():
			switch e := e.(type) {
			case event.EvtPeerIdentificationCompleted:
				r.do(ctx, func(t *loop) { t.connected(e.Peer) })
			case event.EvtPeerProtocolsUpdated:
				r.do(ctx, func(t *loop) { t.connected(e.Peer) })
			case event.EvtPeerConnectednessChanged:
				if e.Connectedness == network.NotConnected {
					r.do(ctx, func(t *loop) { t.disconnected(e.Peer) })
				}
			}
		}
	}
}

// connected makes a link to a peer that speaks our sync protocol, and has it synced; one that has ceased to is not asked any
// more.
func (t *loop) connected(p peer.ID) {
	if t.r.host.Network().Connectedness(p) == network.NotConnected || !t.r.gate.Admits(p) {
		return
	}
	if speaks, err := t.r.host.Peerstore().SupportsProtocols(p, t.r.syncProtocol()); err != nil || len(speaks) == 0 {
		if l := t.links[p]; l != nil {
			l.speaks = false
		}
		return
	}
	l := t.link(p)
	if l == nil {
		return
	}
	takes, err := t.r.host.Peerstore().SupportsProtocols(p, t.r.beatProtocol())
	l.takesBeats = err == nil && len(takes) > 0
	if l.speaks {
		return
	}
	l.speaks = true
	l.syncPause = 0
	l.syncAt = time.Now()
	if t.me.Published && t.r.self.Compare(l.owner) > 0 { // a node that starts waits for nobody
		l.syncAt = l.syncAt.Add(yieldSync)
	}
}

func (t *loop) disconnected(p peer.ID) {
	if t.r.host.Network().Connectedness(p) != network.NotConnected {
		return // it is back already
	}
	if l := t.links[p]; l != nil {
		delete(t.links, p)
		t.unsketch(l)
		t.neighbourLost(l)
	}
}

// dueSyncs starts the syncs whose time has come, and the backstop with a random peer.
func (t *loop) dueSyncs(now time.Time) {
	if now.After(t.nextBackstop) {
		jitter := time.Duration(t.rng.Int64N(int64(t.r.cfg.AntiEntropy) / 2))
		t.nextBackstop = now.Add(t.r.cfg.AntiEntropy*3/4 + jitter)
		if l := t.randomLink(func(l *link) bool { return l.syncAt.IsZero() }); l != nil && !t.backstopRests(now) {
			l.syncAt, t.lastBackstop = now, now
		}
	}
	var due []*link
	for _, l := range t.links {
		if l.speaks && !l.syncing && l.serving == 0 && !l.syncAt.IsZero() && !now.Before(l.syncAt) {
			due = append(due, l)
		}
	}
	slices.SortFunc(due, func(a, b *link) int { return cmp.Compare(t.live.Lived(b.owner), t.live.Lived(a.owner)) })
	running := t.syncsStarted > 0 || !t.anySync && t.syncsServed > 0
	for _, l := range due {
		if t.syncsStarted >= t.share(l.owner, maxSyncsStarted) || running && now.Before(t.syncBegan.Add(syncAlone)) {
			return
		}
		running = true
		t.startSync(l)
	}
}

// backstopRests says whether the backstop may be left out: as many neighbours as this node wants hold what it does, on all its topics.
// Not for ever, since they may lie, or be cut off together with it.
func (t *loop) backstopRests(now time.Time) bool {
	confirms := func(l *link) bool { return l.beats.same == len(l.beats.ourTopics) && !l.beats.late(now) }
	return now.Sub(t.lastBackstop) < backstopRest-t.r.cfg.AntiEntropy && t.beating(confirms) >= t.r.cfg.Neighbours
}

// randomLink is a random connected link that fits, or nil.
func (t *loop) randomLink(fits func(*link) bool) *link {
	var found []*link
	for _, l := range t.links {
		if l.speaks && fits(l) {
			found = append(found, l)
		}
	}
	if len(found) == 0 {
		return nil
	}
	slices.SortFunc(found, func(a, b *link) int { return a.owner.Compare(b.owner) })
	return found[t.rng.IntN(len(found))]
}

func (t *loop) startSync(l *link) {
	l.syncing = true
	l.syncAt = time.Time{}
	t.syncsStarted++
	t.syncBegan = time.Now()
	t.tasks.spawn(func(ctx context.Context) {
		s, err := t.r.syncWith(ctx, l.peer)
		t.r.do(ctx, func(t *loop) {
			t.syncDone(l, s, err)
			t.dueSyncs(time.Now())
		})
	})
}

func (t *loop) syncDone(l *link, s *session, err error) {
	t.syncsStarted--
	switch {
	case err != nil:
		t.r.counters.one(CountSync, syncFailure(err))
		t.r.log.Debug("sync failed", "peer", l.peer.ShortString(), "error", err)
	case s.repaired > 0:
		t.r.counters.one(CountSync, "repaired")
	default:
		t.r.counters.one(CountSync, "equal")
	}
	t.anySync = t.anySync || err == nil
	if err == nil && !s.cut {
		t.syncedFully(time.Now())
	}
	if err == nil && !s.cut && t.caughtUp.IsZero() {
		t.caughtUp = time.Now()
		close(t.firstSync)
	}
	l.syncing = false
	if s != nil {
		l.wasted += s.wasted
	}
	l.syncEnds()
	defer t.pollAgain(l)
	progressed := s != nil && s.progressed()
	switch {
	case err == nil && s.cut && progressed:
		l.syncPause, l.syncAt = 0, time.Now() // the rest is known to wait
		if t.r.self.Compare(l.owner) > 0 {
			l.syncAt = l.syncAt.Add(yieldCut)
		} else if l.speaks && l.serving == 0 && t.syncsStarted < t.share(l.owner, maxSyncsStarted) {
			t.startSync(l)
		}
		return
	case err == nil && s.repaired > 0:
		l.syncPause = 0
		return
	case err != nil && progressed:
		l.syncPause = 0 // it broke, but the next one goes on from there
	}
	l.syncPause = min(max(2*l.syncPause, syncPauseMin), t.r.cfg.AntiEntropy)
	if err != nil && l.syncAt.IsZero() {
		l.syncAt = time.Now().Add(l.syncPause + time.Duration(mrand.Int64N(int64(syncPauseMin))))
	}
}

// wantSync has l synced as soon as its pause allows; not while the other side, which sees the same difference, does so.
func (t *loop) wantSync(l *link, now time.Time) {
	if l.syncing || l.serving > 0 || !l.syncAt.IsZero() {
		return
	}
	l.syncAt = now.Add(l.syncPause)
}

// admitSync is the link of p if p may open one more sync now, else nil. The caller gives it back by syncServed.
func (t *loop) admitSync(p peer.ID) *link {
	l := t.link(p)
	if l == nil || t.syncsServed >= t.share(l.owner, maxSyncsServed) || l.serving >= maxServedPeer || !l.served.AllowN(time.Now(), 1) {
		return nil
	}
	t.syncsServed++
	l.serving++
	if t.syncBegan.IsZero() {
		t.syncBegan = time.Now()
	}
	return l
}

// syncEnds forgets what was sent, unless another sync runs.
func (l *link) syncEnds() {
	if !l.syncing && l.serving == 0 {
		l.giving = nil
	}
}

// gives says whether an owner's copy is to be sent to l, and notes it: not when another sync does so already.
func (l *link) gives(topic string, d *gossipstate.Digest) bool {
	key := pullKey{topic, d.Owner}
	if l.giving[key] == *d {
		return false
	}
	if l.giving == nil {
		l.giving = map[pullKey]gossipstate.Digest{}
	}
	l.giving[key] = *d
	return true
}

func (t *loop) syncServed(l *link) {
	t.syncsServed--
	l.serving--
	l.syncEnds()
	if !t.anySync {
		t.dueSyncs(time.Now())
	}
}

// age is how long ago owner proved that it lives; 0 for this node.
func (t *loop) age(owner gossipstate.ID) time.Duration {
	if owner == t.r.self {
		return 0
	}
	heard := t.live.Heard(owner)
	if heard.IsZero() {
		return t.assumedAge()
	}
	return max(0, time.Since(heard))
}

// assumedAge stands for how long ago an owner proved that it lives when nobody knows: it is not forgotten at once, nor kept for as long as
// one that was heard now.
func (t *loop) assumedAge() time.Duration { return t.r.cfg.Liveness.ForgetAfter / 2 }

const (
	// sketchCells is how many cells of a small topic are kept up to date for each link, 16 bytes each: they do for some 300
	// differences. Larger topics get more, up to reconcile.MaxPrefix. Guess.
	sketchCells = 512
	// maxSketched is how many links have sketches. Beyond it one goes that is in no use: its next session begins anew, in time
	// proportional to the owners. Guess: more than there are neighbours, at 0.3 MiB each with 16,384 owners.
	maxSketched = 64
)

// errRekeyed: the link's key changed during a session, which can find no more differences.
var errRekeyed = errors.New("the link has another key by now")

// refreshItem puts owner, which must be held, as it is now into the set that is reconciled, and so into the fingerprints and sketches
// of all links.
func (tt *topicState) refreshItem(owner gossipstate.ID) {
	item, _ := tt.state.Item(owner)
	tt.items.Put(item)
}

// keyed gives l the key that follows from both sides' salts. While both stay connected it is always the same one.
func (t *loop) keyed(l *link, theirs wire.Salt) {
	key := reconcile.LinkKey(t.r.self, l.salt, l.owner, theirs)
	if l.key == key {
		return
	}
	t.unsketch(l)
	l.key = key
}

// sketch is that of a topic for l, which must be keyed; made when there is none.
func (t *loop) sketch(l *link, tt *topicState) *reconcile.Sketch {
	if k := l.sketches[tt.name]; k != nil {
		return k
	}
	if l.sketches == nil {
		t.roomForSketches()
		l.sketches = map[string]*reconcile.Sketch{}
	}
	k := tt.items.Link(l.key, max(sketchCells, 2*tt.items.Len()))
	l.sketches[tt.name] = k
	return k
}

// roomForSketches takes them from one link that is in no use, when too many have some.
func (t *loop) roomForSketches() {
	sketched := 0
	var idle *link
	for _, l := range t.links {
		if l.sketches == nil {
			continue
		}
		sketched++
		if l.beats == nil && !l.syncing && l.serving == 0 && (idle == nil || l.owner.Compare(idle.owner) < 0) {
			idle = l
		}
	}
	if sketched >= maxSketched && idle != nil {
		t.unsketch(idle)
	}
}

// unsketch ends the upkeep of l's sketches.
func (t *loop) unsketch(l *link) {
	for name, k := range l.sketches {
		t.topics[name].items.Unlink(k)
	}
	l.sketches = nil
}

// sketch is that of a topic for the session's link. It may be used in the loop alone, within one turn.
func (s *session) sketch(t *loop, topic string) (*reconcile.Sketch, error) {
	l := t.links[s.peer]
	if l == nil || l.key != s.key {
		return nil, errRekeyed
	}
	return t.sketch(l, t.topics[topic]), nil
}
