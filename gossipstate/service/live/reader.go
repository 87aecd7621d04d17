// This file keeps the catalog up to date with the replica's keys and members.

package live

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
)

// topicsKey is the key on the topic members that lists an owner's topics.
const topicsKey = "node.topics"

// admissionCheck is how often a node under an authority checks that it is still a member (guess). No watch reports a refusal by peers.
const admissionCheck = time.Second

// reader collects changes from three watches, and builds one catalog for all that arrived while it built the last.
type reader struct {
	s    *Services
	wake signal

	mu                  sync.Mutex
	pending             changes
	hasKeys, hasMembers bool // the first snapshot of each is complete

	// These belong to the goroutine of build.
	catalog *service.Catalog
	records map[peer.ID]records
	nodes   map[peer.ID]*service.Node
}

// changes is what has happened since the last catalog.
type changes struct {
	owners  map[peer.ID]bool // all that must be read again
	values  map[peer.ID][]replica.Value
	nodes   map[peer.ID]*service.Node // nil for a forgotten member
	applied chan struct{}             // closed when the catalog has these changes
}

// run starts its watches only after the sync, so that the first catalog has everything that the sync brought.
func (r *reader) run(ctx context.Context) error {
	if err := r.s.cfg.AwaitSync(ctx); err != nil {
		return err
	}
	if err := r.s.registry.resume(ctx); err != nil {
		return err
	}
	return runAll(ctx, r.watchKeys, r.watchMembers, r.watchTopics, r.build)
}

// note runs change under the lock. It returns a channel that closes when the change is applied, or nil before the first snapshots.
func (r *reader) note(change func(*changes)) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pending.applied == nil {
		r.pending = changes{map[peer.ID]bool{}, map[peer.ID][]replica.Value{}, map[peer.ID]*service.Node{}, make(chan struct{})}
	}
	if change(&r.pending); !r.hasKeys || !r.hasMembers {
		return nil
	}
	r.wake.raise()
	return r.pending.applied
}

// awaitOwn returns once no catalog can lack this node's earlier writes.
func (r *reader) awaitOwn(ctx context.Context) error {
	if applied := r.note(func(c *changes) { c.owners[r.s.self()] = true }); applied != nil {
		return r.s.await(ctx, applied)
	}
	return nil
}

func (r *reader) watchKeys(ctx context.Context) error {
	for batch, err := range layer.Follow(ctx, r.s.replica, r.s.topic, service.Prefix) {
		if err != nil {
			return err
		}
		r.note(func(c *changes) {
			r.hasKeys = true
			for _, o := range batch {
				c.owners[o.ID], c.values[o.ID] = true, o.Values
			}
		})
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

// watchTopics follows the members' lists of topics, because only the instances of the topic's holders count.
func (r *reader) watchTopics(ctx context.Context) error {
	members, err := r.s.replica.Topic(gossipstate.Members)
	if err != nil {
		return err
	}
	for e, err := range members.Watch(ctx, topicsKey) {
		if err != nil {
			return err
		}
		if e.New.Owner == r.s.self() {
			r.s.registry.wake.raise() // the return to a topic raises the generation
		}
		if e.New.Owner != "" {
			r.note(func(c *changes) { c.owners[e.New.Owner] = true })
		}
	}
	return nil
}

func (r *reader) build(ctx context.Context) error {
	r.catalog, r.records, r.nodes = service.NewCatalog(uint64(time.Now().UnixMicro())), map[peer.ID]records{}, map[peer.ID]*service.Node{}
	var recheck <-chan time.Time // nil until the first catalog
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-recheck:
			if err := r.publish(ctx); err != nil {
				return err
			}
			continue
		case <-r.wake:
		}
		r.mu.Lock()
		c := r.pending
		r.pending = changes{}
		r.mu.Unlock()
		if c.applied == nil {
			continue
		}
		if err := r.apply(ctx, c); err != nil {
			return err
		}
		if close(c.applied); recheck == nil && r.s.replica.HasAuthorities() {
			recheck = time.Tick(admissionCheck)
		}
	}
}

func (r *reader) apply(ctx context.Context, c changes) (err error) {
	if self := r.s.self(); c.owners[self] { // the watch may be behind this node's last write
		if c.values[self], err = r.s.ownValues(ctx); err != nil {
			return err
		}
	}
	for id, values := range c.values {
		if r.records[id] = r.records[id].next(values); len(values) == 0 {
			delete(r.records, id)
		}
	}
	for id, n := range c.nodes {
		if r.nodes[id] = n; n == nil {
			delete(r.nodes, id)
		}
	}
	entries, err := r.entries(ctx, c.owners)
	if err != nil {
		return err
	}
	var updates []service.Update
	for id := range c.owners {
		updates = append(updates, service.Update{ID: id.String(), Node: r.nodes[id], Entries: entries[id]})
	}
	r.catalog = r.catalog.With(updates...)
	return r.publish(ctx)
}

// publish shows the catalog to lookups, unless this node is no member: it then receives no changes and detects no failures.
func (r *reader) publish(ctx context.Context) error {
	next := snapshot{catalog: r.catalog}
	if r.s.replica.HasAuthorities() {
		admitted, err := r.s.replica.Admitted(ctx)
		if err != nil {
			return err
		}
		if !admitted {
			next = snapshot{err: errNoMember}
		}
	}
	if next.catalog != r.s.current.Load().catalog {
		r.s.publish(next.catalog, next.err)
	}
	return nil
}

// entries returns the entries that count of each of the owners.
func (r *reader) entries(ctx context.Context, owners map[peer.ID]bool) (map[peer.ID][]service.Entry, error) {
	if !slices.ContainsFunc(slices.Collect(maps.Keys(owners)), func(id peer.ID) bool { return len(r.records[id].sorted) > 0 }) {
		return nil, nil
	}
	members, err := r.s.replica.Members(ctx)
	all := map[peer.ID][]service.Entry{}
	for _, m := range members {
		if !owners[m.ID] || !m.MayHold(r.s.topic.Name()) {
			continue
		}
		held := r.records[m.ID]
		entries := make([]service.Entry, 0, len(held.sorted))
		for _, d := range held.sorted {
			if r.s.mayOffer(m.ID, d.Name) {
				entries = append(entries, held.entry(d, m.Generation))
			}
		}
		all[m.ID] = entries
	}
	return all, err
}
