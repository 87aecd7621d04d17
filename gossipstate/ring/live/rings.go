// Package live runs consistent-hash rings on a replica.
//
// Any node can look up keys in a ring; a node that joins it also gets partitions. Nodes disagree about a ring for as long as gossip takes
// or a network partition lasts, so ownership is not exclusive. A ring moves no data itself: [Ring.Watch] tells the application what to
// copy, and [Ring.Ready] reports that it has done so.
package live

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// Config configures Rings. Start from DefaultConfig.
type Config struct {
	// Topic is the state topic that holds the entries; "" selects the replica's first one.
	Topic string
	// SeenTimeout is how long each step of a handoff waits for all live nodes to confirm it. After that the handoff continues, so that a
	// node that cannot be dialled does not block it. It must be positive.
	SeenTimeout time.Duration
	// Grace is how long each step waits after that, for reads and writes that were placed earlier. It must not be negative.
	Grace time.Duration
}

// DefaultConfig returns a SeenTimeout of 30 s and a Grace of 1 s. Both are guesses.
func DefaultConfig() Config { return Config{SeenTimeout: 30 * time.Second, Grace: time.Second} }

// Validate returns ring.ErrInvalid if a field is out of range.
func (c Config) Validate() error {
	if c.SeenTimeout <= 0 || c.Grace < 0 {
		return fmt.Errorf("%w: SeenTimeout (%s) must be positive, and Grace (%s) must not be negative", ring.ErrInvalid, c.SeenTimeout, c.Grace)
	}
	return nil
}

// Stats are the counters of Rings since its start.
type Stats struct {
	Changes     uint64 // changes of a ring's fingerprint
	Malformed   uint64 // entries that were read as absent, counted each time that their owner's entries are read
	Unconfirmed uint64 // steps of a handoff that continued after Config.SeenTimeout
	Failed      uint64 // steps of a handoff that could not be written, and were retried
}

// Rings follows all rings of one topic. A replica must have at most one per topic. Its methods are safe for concurrent use.
type Rings struct {
	cfg     Config
	replica *replica.Replica
	topic   *replica.Topic
	self    gossipstate.ID

	current atomic.Pointer[snapshot]
	calls   chan func(*loop)
	loaded  chan struct{} // closed when current holds the replica's state
	stopped chan struct{} // closed when Run returns

	changes, malformed, unconfirmed, failed atomic.Uint64
}

// snapshot is an immutable view of all rings.
type snapshot struct {
	views    map[string]*view // of the rings that have members
	replaced chan struct{}    // closed when there is a newer snapshot
}

// view returns the view of a ring, which may have no members.
func (s *snapshot) view(name string) *view {
	if v := s.views[name]; v != nil {
		return v
	}
	return &view{table: ring.NewTable(name, nil)}
}

// New returns the rings of one topic of r. It starts nothing: call Run.
func New(r *replica.Replica, cfg Config) (*Rings, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	topic, err := r.Topic(cfg.Topic)
	if err != nil {
		return nil, err
	}
	self, err := replica.OwnerOf(r.Host().ID())
	if err != nil {
		return nil, err
	}
	s := &Rings{
		cfg: cfg, replica: r, topic: topic, self: self, calls: make(chan func(*loop)), loaded: make(chan struct{}), stopped: make(chan struct{}),
	}
	s.current.Store(&snapshot{replaced: make(chan struct{})})
	return s, nil
}

// Ring returns a handle on the ring called name, which need not have members. It waits until Run has read the replica's state. Errors:
// *gossipstate.NameError, replica.ErrStopped and that of ctx.
func (s *Rings) Ring(ctx context.Context, name string) (*Ring, error) {
	if err := gossipstate.CheckName("ring", name); err != nil {
		return nil, err
	}
	if err := s.await(ctx, s.loaded); err != nil {
		return nil, err
	}
	return &Ring{rings: s, name: name}, nil
}

// Names returns the sorted names of the rings that have members. It returns none until Run has read the replica's state.
func (s *Rings) Names() []string { return slices.Sorted(maps.Keys(s.current.Load().views)) }

// Memberships returns this node's state in each ring that it is a member of.
func (s *Rings) Memberships() map[string]ring.State {
	states := map[string]ring.State{}
	for name, v := range s.current.Load().views {
		if m, ok := v.table.Member(s.self); ok {
			states[name] = m.State
		}
	}
	return states
}

// Stats returns the counters.
func (s *Rings) Stats() Stats {
	return Stats{Changes: s.changes.Load(), Malformed: s.malformed.Load(), Unconfirmed: s.unconfirmed.Load(), Failed: s.failed.Load()}
}

func (s *Rings) await(ctx context.Context, event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-s.stopped:
		return layer.Stopped(s.replica)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// do runs f on the loop, and returns its error.
func (s *Rings) do(ctx context.Context, f func(*loop) error) error {
	result := make(chan error, 1)
	select {
	case s.calls <- func(l *loop) { result <- f(l) }:
		return <-result
	case <-s.stopped:
		return layer.Stopped(s.replica)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Run follows the replica and advances this node's handoffs, including those that a restart interrupted. It returns nil when ctx ends or
// the replica stops. Call it once. It sends nothing unless this node is a member of a ring.
func (s *Rings) Run(ctx context.Context) error {
	defer close(s.stopped)
	g, inner := errgroup.WithContext(ctx)
	batches, transitions := make(chan []layer.Owner), make(chan struct{}, 1)
	g.Go(func() error {
		for batch, err := range layer.Follow(inner, s.replica, s.topic, ring.Prefix) {
			if err != nil {
				return err
			}
			select {
			case batches <- batch:
			case <-inner.Done():
			}
		}
		return nil
	})
	g.Go(func() error {
		for _, err := range s.replica.WatchMembers(inner) {
			if err != nil {
				return err
			}
			wait.Signal(transitions)
		}
		return nil
	})
	g.Go(func() error {
		l := &loop{Rings: s, entries: map[peer.ID]map[string]stored{}, settling: map[string]*settling{}, history: map[string][]*ring.Table{}}
		return l.run(inner, batches, transitions)
	})
	if err := g.Wait(); ctx.Err() == nil && !errors.Is(err, replica.ErrStopped) {
		return err
	}
	return nil
}

// recheck is the longest time between two updates while any ring has members. It retries failed writes, and covers a change of status
// between the first update and the start of the watch on members (guess).
const recheck = 5 * time.Second

// loop is the state of the goroutine that reads all entries and writes this node's.
type loop struct {
	*Rings
	entries  map[peer.ID]map[string]stored // by owner and ring
	settling map[string]*settling          // by ring
	history  map[string][]*ring.Table      // the latest tables of this node's rings, oldest first
	waiters  sync.WaitGroup                // one for each settling
	due      time.Time                     // of the next update; zero if none is needed
}

// stored is an entry with the version of its owner's state that wrote it.
type stored struct {
	ring.Entry
	version gossipstate.Version
}

func (l *loop) run(ctx context.Context, batches <-chan []layer.Owner, transitions <-chan struct{}) error {
	defer l.waiters.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := l.await(ctx, l.replica.Ready()); err != nil {
		return err
	}
	loaded := sync.OnceFunc(func() { close(l.loaded) })
	var changed <-chan struct{} // nil until the first batch
	for {
		var timer <-chan time.Time
		if !l.due.IsZero() {
			timer = time.After(time.Until(l.due))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case batch := <-batches:
			if err := l.readBatch(ctx, batch); err != nil {
				return err
			}
			changed = transitions
		case call := <-l.calls:
			call(l)
		case <-changed:
		case <-timer:
		}
		if err := l.update(ctx); err != nil {
			return err
		}
		loaded()
		l.advance(ctx)
	}
}

func (l *loop) readBatch(ctx context.Context, batch []layer.Owner) error {
	for _, o := range batch {
		if o.ID != l.replica.Host().ID() {
			l.read(o.ID, o.Values)
		} else if err := l.readOwn(ctx); err != nil { // the batch may be older than the loop's last write
			return err
		}
	}
	return nil
}

func (l *loop) readOwn(ctx context.Context) error {
	self := l.replica.Host().ID()
	values, err := l.topic.List(ctx, replica.ListOptions{Prefix: ring.Prefix, Owner: self})
	if err == nil {
		l.read(self, values)
	}
	return err
}

// read replaces the entries of an owner by the first ring.MaxRings valid ones among values, which are sorted by key.
func (l *loop) read(owner peer.ID, values []replica.Value) {
	entries := map[string]stored{}
	for _, v := range values {
		name := strings.TrimPrefix(v.Key, ring.Prefix)
		e, err := ring.Decode(v.Value)
		if err != nil || gossipstate.CheckName("ring", name) != nil || len(entries) == ring.MaxRings {
			l.malformed.Add(1)
			continue
		}
		entries[name] = stored{e, v.Version}
	}
	if l.entries[owner] = entries; len(entries) == 0 {
		delete(l.entries, owner)
	}
}

// update publishes a snapshot of the entries and of the members' health, if anything has changed.
func (l *loop) update(ctx context.Context) error {
	rings, err := l.members(ctx)
	if err != nil {
		return err
	}
	old, views := l.current.Load(), map[string]*view{}
	for name, members := range rings {
		was := old.view(name)
		if views[name] = was.next(name, members); views[name].table.Fingerprint() != was.table.Fingerprint() {
			l.changes.Add(1)
		}
	}
	if !maps.Equal(views, old.views) {
		l.current.Store(&snapshot{views: views, replaced: make(chan struct{})})
		close(old.replaced)
	}
	return nil
}

// members returns the members of each ring, sorted by ID, and sets the time of the next update.
func (l *loop) members(ctx context.Context) (map[string][]ring.Member, error) {
	if len(l.entries) == 0 {
		l.due = time.Time{}
		return nil, nil
	}
	nodes, err := l.replica.Members(ctx)
	if err != nil {
		return nil, err
	}
	now, rings := time.Now(), map[string][]ring.Member{}
	l.due = now.Add(recheck)
	for _, n := range nodes {
		if l.entries[n.ID] == nil || !n.MayHold(l.topic.Name()) {
			continue
		}
		id, err := replica.OwnerOf(n.ID)
		if err != nil {
			return nil, err
		}
		for name, e := range l.entries[n.ID] {
			if !l.replica.Contributes(n.ID, ring.Prefix+name) {
				continue
			}
			m := ring.Member{ID: id, Entry: e.Entry}
			if n.Status == "dead" || n.Status == "left" {
				m.Health = e.HealthAfter(now.Sub(n.Since))
			}
			if drop := n.Since.Add(e.DownAfter); m.Health == ring.Down && drop.Before(l.due) {
				l.due = drop
			}
			rings[name] = append(rings[name], m)
		}
	}
	return rings, nil
}
