// This file keeps the catalog up to date with the replica's keys and members.

package live

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// topicsKey is the key on the topic members that lists an owner's topics.
const topicsKey = "node.topics"

// recheck is how often the reader looks at what no watch reports, such as the end of a restart's time (guess).
const recheck = time.Second

// reader collects changes from its watches, and builds one catalog for all that arrived while it built the last.
type reader struct {
	s    *Services
	wake signal

	mu         sync.Mutex
	pending    changes
	hasMembers bool // their first snapshot is complete

	// These belong to the goroutine of build.
	keys       *replica.Tracker
	catalog    *service.Catalog
	owners     map[peer.ID]*owner
	timed      map[peer.ID]bool // owners whose listing depends on the time
	outage     outage
	wasCurrent bool // the topic has been current
}

// changes is what has happened to members since the last catalog.
type changes struct {
	owners  map[peer.ID]bool          // those that must be listed again
	all     bool                      // every owner must
	nodes   map[peer.ID]*service.Node // nil for a forgotten member
	applied chan struct{}             // closed when the catalog has these changes
}

// run starts its watches only after the sync, so that the first catalog has everything that the sync brought.
func (r *reader) run(ctx context.Context) error {
	if err := r.s.call(ctx, "AwaitSync", r.s.cfg.AwaitSync); err != nil {
		return err
	}
	if err := r.s.registry.resume(ctx); err != nil {
		return err
	}
	return runAll(ctx, r.build, r.watchMembers, r.watchContact,
		r.watch(topicsKey, r.topicsChanged),
		r.watch(announcementKey, func(c *changes, id peer.ID) { c.owners[id] = true }),
		r.watch(gossipstate.AccessPrefix, func(c *changes, _ peer.ID) { c.all = c.all || r.s.replica.HasAuthorities() }))
}

// note runs change under the lock. It returns a channel that closes when the change is applied, or nil before the first snapshot.
func (r *reader) note(change func(*changes)) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pending.applied == nil {
		r.pending = changes{owners: map[peer.ID]bool{}, nodes: map[peer.ID]*service.Node{}, applied: make(chan struct{})}
	}
	if change(&r.pending); !r.hasMembers {
		return nil
	}
	r.wake.raise()
	return r.pending.applied
}

// awaitOwn returns once no catalog can lack this node's earlier writes.
func (r *reader) awaitOwn(ctx context.Context) error {
	if applied := r.note(func(*changes) {}); applied != nil {
		return r.s.await(ctx, applied)
	}
	return nil
}

func (r *reader) watchMembers(ctx context.Context) error {
	for e, err := range r.s.replica.FollowMembers(ctx) {
		if err != nil {
			return err
		}
		r.note(func(c *changes) {
			switch e.Kind {
			case replica.Synced:
				r.hasMembers = true
			case replica.Deleted:
				c.owners[e.Old.ID], c.nodes[e.Old.ID] = true, nil
			default:
				c.owners[e.New.ID], c.nodes[e.New.ID] = true, nodeOf(e.New)
			}
		})
	}
	return nil
}

// watch returns a function that notes each change of a member's keys under prefix, on the topic members.
func (r *reader) watch(prefix string, changed func(*changes, peer.ID)) func(context.Context) error {
	return func(ctx context.Context) error {
		for e, err := range r.s.members.Watch(ctx, prefix) {
			if err != nil {
				return err
			}
			if e.New.Owner != "" {
				r.note(func(c *changes) { changed(c, e.New.Owner) })
			}
		}
		return nil
	}
}

// topicsChanged notes a member's new list of topics, because only the instances of the topic's holders count.
func (r *reader) topicsChanged(c *changes, id peer.ID) {
	if c.owners[id] = true; id == r.s.self() {
		r.s.registry.wake.raise() // the return to a topic raises the generation
	}
}

// A new member makes the catalog index all members again, so the next joins wait in proportion to their number. Guesses.
const restPerMember, maxRest = time.Millisecond, 500 * time.Millisecond

func (r *reader) build(ctx context.Context) (err error) {
	if r.keys, err = r.s.topic.Track(ctx, service.Prefix); err != nil {
		return err
	}
	r.catalog = service.NewCatalog(service.FirstIndex(time.Now()))
	r.owners, r.timed = map[peer.ID]*owner{}, map[peer.ID]bool{}
	for ticks := time.Tick(recheck); ; {
		tick := ticks
		if len(r.timed) == 0 && !r.outage.active() {
			tick = nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick:
			r.note(func(c *changes) { maps.Copy(c.owners, r.timed) })
		case <-r.keys.Changed():
			r.note(func(*changes) {})
		case <-r.wake:
			known := len(r.owners)
			if err := r.applyPending(ctx); err != nil {
				return err
			}
			if hasGrown := len(r.owners) > known; hasGrown {
				wait.Sleep(ctx, min(time.Duration(known)*restPerMember, maxRest))
			}
		}
	}
}

func (r *reader) applyPending(ctx context.Context) error {
	r.mu.Lock()
	c := r.pending
	r.pending = changes{}
	r.mu.Unlock()
	if c.applied == nil {
		return nil
	}
	defer close(c.applied)
	for id, n := range c.nodes {
		r.owner(id).setNode(n)
	}
	now, contact := time.Now(), r.s.topic.Contact()
	partial, err := r.applyKeys(ctx, c)
	if err != nil {
		return err
	}
	partitioned := contact.State == replica.ContactCutOff && contact.Err == nil // a full node still detects failures
	if err := r.readMembers(ctx, c.owners, partitioned); err != nil {
		return err
	}
	var updates []service.Update
	for id, instances := range partial {
		if !c.owners[id] {
			u := r.update(id, instances, now)
			u.Only = instances
			updates = append(updates, u)
		}
	}
	for id := range c.owners {
		o := r.owner(id)
		o.noteOutage(r.outage, now)
		updates = append(updates, r.update(id, o.ids(), now))
		if delete(r.timed, id); o.needsRecheck(now, r.s.cfg.StaleFor) {
			r.timed[id] = true
		}
		if o.node == nil && len(o.byID) == 0 && !o.maintenance {
			delete(r.owners, id)
		}
	}
	if len(updates) > 0 {
		r.catalog = r.catalog.With(updates...)
	}
	r.publish(contact.State)
	return nil
}

func (r *reader) owner(id peer.ID) *owner {
	if r.owners[id] == nil {
		r.owners[id] = new(owner)
	}
	return r.owners[id]
}

// applyKeys takes in the changed keys. It returns the IDs of the changed instances, and adds to c the owners of which more
// has changed.
func (r *reader) applyKeys(ctx context.Context, c changes) (map[peer.ID][]string, error) {
	changed, snapshot, err := takeChanges(ctx, r.keys)
	if err != nil {
		return nil, err
	}
	if snapshot || c.all {
		for id, o := range r.owners {
			if o.byID != nil && changed[id] == nil {
				changed[id] = keyChanges{}
			}
		}
	}
	partial := map[peer.ID][]string{}
	for id, keys := range changed {
		o := r.owner(id)
		if snapshot || c.all || !o.isPartial(keys) {
			c.owners[id] = true
		}
		if partial[id] = o.apply(keys, snapshot); o.hasRestarted(partial[id]) {
			c.owners[id] = true
		}
	}
	return partial, nil
}

// readMembers reads the status and then the announcement of those of the owners that have instances. It also updates
// r.outage, and adds all that have instances to owners when that begins or ends.
func (r *reader) readMembers(ctx context.Context, owners map[peer.ID]bool, cutOff bool) error {
	wasActive := r.outage.active()
	needed := cutOff || wasActive
	for id := range owners {
		o := r.owner(id)
		o.member, o.announced = replica.Member{}, announcement{}
		needed = needed || len(o.byID) > 0
	}
	if !needed {
		return nil
	}
	members, err := r.s.replica.Members(ctx)
	if err != nil {
		return err
	}
	r.outage = r.outage.next(cutOff, members, time.Now())
	for _, m := range members {
		o, outdated := r.owners[m.ID], owners[m.ID] || r.outage.active() != wasActive
		if !outdated || o == nil || len(o.byID) == 0 {
			continue
		}
		owners[m.ID], o.member = true, m
		if o.announced, err = r.s.announcementOf(ctx, m.ID); err != nil {
			return err
		}
	}
	return nil
}

// publish shows the catalog to lookups, unless the topic's state says that it may be incomplete.
func (r *reader) publish(state replica.ContactState) {
	next := snapshot{catalog: r.catalog}
	switch {
	case state == replica.ContactCurrent:
		r.wasCurrent = true
	case state == replica.ContactNotAdmitted:
		next = snapshot{err: errNoMember}
	case state == replica.ContactSyncing && r.wasCurrent: // a node that was alone has found a network
		next = snapshot{err: ErrNotSynced}
	}
	if next.catalog != r.s.current.Load().catalog {
		r.s.publish(next.catalog, next.err)
	}
}
