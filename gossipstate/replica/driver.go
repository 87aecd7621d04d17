// This file connects the holder to the real clock, the host and the watchers.

package replica

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"runtime"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/disk"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/internal/wallclock"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// driver implements holder.Env and holder.Driver.
type driver struct{ t *loop }

func (r *Replica) holderConfig() holder.Config {
	// sketchCells is how many 16-byte cells of a small topic are kept up to date for each link (guess). They decode about 300
	// differences. Larger topics get more, up to reconcile.MaxPrefix.
	const sketchCells = 512
	c := &r.cfg
	cfg := holder.Config{
		Self: r.self, Network: c.Network, Topics: c.Topics, Store: r.store,
		Follower: r.follows, ReadsOnly: r.readsOnly(), Linked: r.gate.Linked(), Gated: !c.Open || r.gate.Private(),
		Trusted: r.trusted(), KeepsKeys: r.keepsKeys(), Open: c.Open && !r.follows && !r.trusted(),
		AntiEntropy: c.AntiEntropy, FirstSync: c.FirstSync,
		Keep: c.Keep, KeepAfter: c.KeepAfter, TombstoneTTL: c.TombstoneTTL,
		Neighbours: c.Neighbours, MaxMemory: c.MaxMemory, Liveness: c.Liveness,
		SketchCells: func(owners int) int { return max(sketchCells, 2*owners) },
	}
	cfg.FollowsChanges, cfg.Exclusion = !r.follows && !cfg.Linked, r.exclusionOf(r.gate.Change(), false)
	if r.gate.Private() {
		cfg.Authorities, cfg.MayRead = r.gate.Authorities(), !c.AwaitGrant && cfg.Exclusion == nil
	} else if !c.LargeState {
		cfg.Quota = wire.BaseLimits()
	}
	return cfg
}

func (driver) Now() time.Time                { return time.Now() }
func (driver) Wall(t time.Time) time.Time    { return t }
func (d driver) Clock() wallclock.Verdict    { return d.t.r.clock.judge() }
func (d driver) Sign(message []byte) []byte  { return d.t.r.sign(message) }
func (d driver) Name(peer wire.ID) string    { return d.t.peerOf(peer).String() }
func (d driver) Connected(peer wire.ID) bool { return d.t.r.isConnected(PeerOf(peer)) }
func (d driver) Admits(peer wire.ID) bool    { return d.t.r.gate.Admits(d.t.peerOf(peer)) }
func (d driver) HasPeers() bool {
	return slices.ContainsFunc(d.t.r.host.Network().Peers(), d.t.r.gate.Listens)
}

func (d driver) NewChain() (seed [16]byte, length uint32) {
	rand.Read(seed[:])
	if d.t.view.Me.Chain == nil {
		return seed, liveness.FirstChainLength(d.t.rng)
	}
	return seed, d.t.r.cfg.Liveness.ChainLength(d.t.rng)
}

func (d driver) ExpectsPeers(empty bool) bool {
	expects := d.t.r.cfg.ExpectsPeers
	return expects != nil && expects(empty)
}

func (d driver) Unreachable(topic string) []wire.ID {
	for name, links := range d.t.partners.Topics() {
		if name == topic {
			return links.Unreachable
		}
	}
	return nil
}

func (d driver) AwaitDisk(write func() error) error { return d.t.awaitDisk(write) }
func (d driver) WriteBatch(b disk.Batch)            { d.t.queueBatch(b) }
func (d driver) FinishBatch() error                 { return d.t.batch.commit(d.t.r.store) }
func (d driver) Publish(tt *holder.Topic)           { d.t.topics[tt.Name].wakePublisher() }
func (d driver) Count(name, label string, n uint64) { d.t.r.counters.add(name, label, n) }

func (d driver) Log(level holder.Level, message string, args ...any) {
	handler, ctx := d.t.r.log.Handler(), context.Background()
	if !handler.Enabled(ctx, slog.Level(level)) {
		return
	}
	var caller [1]uintptr
	runtime.Callers(2, caller[:]) // the line in package holder
	line := slog.NewRecord(time.Now(), slog.Level(level), message, caller[0])
	line.Add(args...)
	_ = handler.Handle(ctx, line) // as slog.Logger does
}

func (d driver) Notify(topic *holder.Topic, events []gossipstate.Event, cause holder.Cause) {
	tt := d.t.topics[topic.Name]
	if topic.Name == wire.Members {
		d.t.noteMemberEvents(events)
	}
	if cause != holder.CauseEvicted {
		tt.notify(events, Cause(cause), d.t.view.Access())
		return
	}
	tt.notify(events, CauseForgotten, d.t.view.Access())
	tt.recent = recent{} // it would keep the dropped state in memory; a watcher that resumes gets a snapshot
}

var overrideMessages = map[lifetime.Reason]string{
	lifetime.NotPermitted: "a write rule hides writes that no permitted writer had received",
}

func (d driver) Decided(ready *lifetime.Ready, now time.Time) {
	t := d.t
	if len(ready.Sync) > 0 && t.view.Reads() {
		t.r.readFeedsSoon()
	}
	for _, aside := range ready.SetAside {
		t.setAside(aside, now)
	}
	for _, c := range ready.Lapsed {
		t.topics[c.Topic].recordDormantRemovals(c.Copy.Update(), now)
	}
	for _, o := range ready.Overrides {
		if t.removalLogs.lost.limiter.AllowN(now, 1) {
			t.r.log.Warn(overrideMessages[o.Reason], "topic", o.Topic, "keys", len(o.Keys), "first_key", o.Keys[0])
		}
	}
}

func (d driver) Transition(tr *liveness.Transition) {
	t := d.t
	out := transitionOf(t.view, tr)
	t.r.counters.one(CountTransition, out.To)
	t.r.log.Debug("member "+out.To, "peer", out.ID, "name", out.Name, "from", out.From, "phi", out.Phi, "accusers", out.Accusers,
		"timeout", out.Timeout, "refuter", out.Refuter, "reason", out.Reason)
	t.news.publish(out, len(t.links) > 0 && !t.r.follows)
}

func (d driver) AccessChanged(old *gossipstate.Access) {
	t, list := d.t, d.t.view.Access()
	t.r.gate.SetList(list)
	t.updateReading()
	if old == nil || t.tasks == nil {
		return // the replica is still starting
	}
	t.updateServing()
	for _, p := range t.r.host.Network().Peers() {
		switch id, err := OwnerOf(p); {
		case err != nil || old.Member(id) == list.Member(id):
		case list.Member(id):
			t.connected(p)
		default:
			t.tasks.spawn(func(context.Context) { t.r.gate.Disconnect(p, "revoked", t.r.bare.Network().ConnsToPeer(p)...) })
			t.r.gate.ExchangeAsGuest(p, true) // the peer may bring a later list that admits it again
		}
	}
	if !t.view.Reads() {
		t.r.dialNewMembers(t.tasks, peersOf(t.view.GrantedSince(old)))
	}
}

func (d driver) RefusalBegan() {
	switch log, err := d.t.r.log, d.t.notAdmitted(); {
	case d.t.wantsFeed():
		log.Warn("this reader is not admitted", "error", err)
	case d.t.r.follows:
		log.Warn("this follower is not admitted", "error", err)
	default:
		log.Warn("this node is not admitted; until it is, no other node receives its writes", "error", err)
	}
}

func (d driver) ContactDecided(neighbours []liveness.Member, alone bool, now time.Time) {
	var fault error
	switch t := d.t; {
	case t.r.follows:
		fault = t.followerFault(now)
	case t.view.IsRefused() && (t.wantsFeed() || !t.r.gate.Private()):
		fault = t.notAdmitted()
	}
	var failure string
	if d.t.redials() {
		failure = d.t.redial.latestFailure()
	}
	d.t.r.publishContacts(d.t.view, cmp.Or(fault, d.t.limitError(now)), failure, d.t.wantsFeed())
	d.t.r.clock.compare(neighbours, alone)
}

func (d driver) AssumeLead(lead time.Duration) { d.t.r.clock.assume(lead) }
func (d driver) FollowTime(member time.Time)   { d.t.r.clock.follow(member) }

func (d driver) FetchOwn(tt *holder.Topic, from wire.ID, want wire.Want) {
	r, p := d.t.r, d.t.peerOf(from)
	d.t.tasks.spawn(func(ctx context.Context) {
		result, _ := r.pull(ctx, p, tt.Name, want)
		r.do(ctx, func(t *loop) { t.holder.FetchedOwn(tt, from, result, time.Now()) })
	})
}

func (d driver) Dial(member wire.ID) {
	d.t.tasks.spawn(func(ctx context.Context) { _ = d.t.r.connect(ctx, conns.Sync, member) }) // the holder tries again
}
