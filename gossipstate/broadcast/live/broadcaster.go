// Package live sends and receives FIFO and causal broadcasts on a running replica.
//
// A subscriber gets each author's events once and in order, and a causal event after all causal events that had been delivered on its
// author's node. Wherever that is not possible, it gets an explicit notice: a [Gap], or [Event.Missing]. Subscribers may see concurrent
// events of different authors in different orders. Events are kept for [Config.Retention], or less if their author sends more than
// 256 KiB in that time.
package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast"
	"github.com/p2pnode/p2pnode/gossipstate/internal/eventlog"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// Limits of Config.Retention.
const (
	MinRetention = 10 * time.Second
	MaxRetention = 24 * time.Hour
)

// Config configures a Broadcaster.
type Config struct {
	// Topic is the state topic that carries the events; "" selects the replica's first one.
	Topic string
	// Retention is how long this node's events stay available to late or disconnected subscribers.
	Retention time.Duration
	// From, if not empty, lists the only authors besides this node whose events are delivered.
	From []peer.ID
	// TraceFile, if not empty, is the file that records how far each author's events reach. With it, a subscriber that resumes after a
	// restart gets a gap for the unread events of an author that was forgotten or revoked.
	TraceFile string
	// Trusted makes this node publish the last positions of departed authors, and believe those that other members publish. Subscribers
	// then get a gap even for events that never reached this node. Do not set it in a network that anybody can join.
	Trusted bool
	// Logger receives warnings about TraceFile; nil disables logging.
	Logger *slog.Logger
}

// DefaultConfig returns a retention of 10 minutes, which is a guess: it outlasts a reboot or a short partition.
func DefaultConfig() Config { return Config{Retention: 10 * time.Minute} }

// Validate returns an error if a field is out of range.
func (c Config) Validate() error {
	if c.Retention < MinRetention || c.Retention > MaxRetention {
		return fmt.Errorf("broadcast retention is %s, but must be between %s and %s", c.Retention, MinRetention, MaxRetention)
	}
	_, err := ownersOf(c.From)
	return err
}

func ownersOf(peers []peer.ID) ([]gossipstate.ID, error) {
	var owners []gossipstate.ID
	for _, p := range peers {
		owner, err := replica.OwnerOf(p)
		if err != nil {
			return nil, err
		}
		owners = append(owners, owner)
	}
	return owners, nil
}

// Stats are the counters of a Broadcaster since its start, and two gauges.
type Stats struct {
	Sent      uint64 // events that this node has sent
	Delivered uint64 // events that became deliverable on this node, including its own
	Gaps      uint64 // gaps in the events that this node received; a slow subscriber may see more
	Missing   uint64 // events delivered without one of their causes
	Malformed uint64 // values of peers that were read as absent

	Retained    int // events that this node holds now
	Subscribers int // subscriptions that are open now
}

// Broadcaster sends and receives the events of one topic. A replica must have at most one per topic. Its methods are safe for concurrent
// use, and wait until Run has read the replica's state.
type Broadcaster struct {
	cfg     Config
	replica *replica.Replica
	topic   *replica.Topic
	self    gossipstate.ID
	writer  *eventlog.Writer // used only by the goroutine of write
	queue   sendQueue
	lacking map[eventlog.ID]time.Time // since when known events are expected; used only by confirmDepartures

	loaded  chan struct{} // closed when the logs hold the replica's state
	stopped chan struct{} // closed when Run returns

	storeNow chan struct{} // holds a token if a trace may be all that is left of some events
	checkNow chan struct{} // holds a token if an author may have departed, or a report has changed

	mu       sync.Mutex
	logs     *eventlog.Logs
	node     *eventlog.Sequencer // delivers to the node itself, which defines the present and the causes; nil until loaded
	frontier eventlog.Frontier
	changed  chan struct{} // closed and replaced when the logs change
	stats    Stats
	reports  map[gossipstate.ID]Cursor // of departures, by the node that published them
}

// New returns a Broadcaster for one topic of r. It starts nothing: call Run.
func New(r *replica.Replica, cfg Config) (*Broadcaster, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	topic, err := r.Topic(cfg.Topic)
	if err != nil {
		return nil, err
	}
	from, err := ownersOf(append([]peer.ID{r.Host().ID()}, cfg.From...))
	if err != nil {
		return nil, err
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	b := &Broadcaster{
		cfg: cfg, storeNow: make(chan struct{}, 1), checkNow: make(chan struct{}, 1), reports: map[gossipstate.ID]Cursor{},
		replica: r, topic: topic, self: from[0], writer: eventlog.NewWriter(cfg.Retention), queue: sendQueue{wake: make(chan struct{}, 1)},
		loaded: make(chan struct{}), stopped: make(chan struct{}), logs: eventlog.NewLogs(), changed: make(chan struct{}),
	}
	if len(cfg.From) > 0 {
		b.logs = eventlog.NewLogs(from...)
	}
	return b, nil
}

// Topic returns the name of the topic that carries the events.
func (b *Broadcaster) Topic() string { return b.topic.Name() }

// Run follows the replica's state and commits sends until ctx ends or the replica stops, and then returns nil. Call it once. It sends
// no event unless Send is called.
func (b *Broadcaster) Run(ctx context.Context) error {
	defer close(b.stopped)
	b.loadTraces()
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tasks.Go(func() { b.write(ctx) })
	tasks.Go(func() { b.watchDepartures(ctx) })
	if b.cfg.TraceFile != "" {
		tasks.Go(func() { b.storeTraces(ctx) })
	}
	if err := b.follow(ctx); ctx.Err() == nil && !errors.Is(err, replica.ErrStopped) {
		return err
	}
	return nil
}

func (b *Broadcaster) follow(ctx context.Context) error {
	stored, err := b.readStored(ctx)
	if err != nil {
		return err
	}
	// Wait for the replica's first sync, so that a new node does not take the retained events for new ones.
	if _, err := b.replica.Generation(ctx); err != nil {
		return err
	}
	for owners, err := range layer.Follow(ctx, b.replica, b.topic, broadcast.Prefix) {
		if err != nil {
			return err
		}
		select {
		case <-b.loaded:
			b.update(owners)
		default:
			b.load(ctx, stored, owners)
		}
	}
	return nil
}

// readStored reads the events that the replica has loaded from its store, before a sync can remove them. It returns their authors.
func (b *Broadcaster) readStored(ctx context.Context) (authors map[peer.ID]bool, err error) {
	authors = map[peer.ID]bool{}
	var owners []layer.Owner
	for owners, err = range layer.Follow(ctx, b.replica, b.topic, broadcast.Prefix) {
		break
	}
	for _, o := range owners {
		authors[o.ID] = true
	}
	b.update(owners)
	return authors, err
}

// load replaces the events of the stored authors with the state after the first sync, and starts the delivery.
func (b *Broadcaster) load(ctx context.Context, stored map[peer.ID]bool, owners []layer.Owner) {
	for _, o := range owners {
		delete(stored, o.ID)
	}
	for id := range stored {
		owners = append(owners, layer.Owner{ID: id})
	}
	b.update(owners)
	b.confirmDepartures(ctx)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.node = eventlog.NewSequencer(b.logs, b.logs.Oldest())
	close(b.loaded)
	b.wakeSubscribers()
}

// update applies a batch of changes to the logs and wakes the subscribers.
func (b *Broadcaster) update(owners []layer.Owner) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	for _, o := range owners {
		author, err := replica.OwnerOf(o.ID)
		if err != nil {
			continue // the replica holds no state of such a peer
		}
		if b.trustsMembers() {
			b.readReport(author, o.Values)
		}
		if !b.maySend(o.ID) {
			o.Values = nil
		}
		before := b.logs.Last(author)
		b.stats.Malformed += uint64(b.logs.Update(author, valuesOf(o.Values), now))
		if len(o.Values) == 0 || b.logs.Last(author).Generation != before.Generation {
			wait.Signal(b.storeNow)
			wait.Signal(b.checkNow)
		}
	}
	b.frontier.Trim(b.logs)
	b.wakeSubscribers()
}

// wakeSubscribers announces a change of the logs. The caller holds b.mu.
func (b *Broadcaster) wakeSubscribers() {
	b.advance(time.Now())
	close(b.changed)
	b.changed = make(chan struct{})
}

func valuesOf(entries []replica.Value) []eventlog.Value {
	values := make([]eventlog.Value, len(entries))
	for i := range entries {
		values[i] = eventlog.Value{Key: entries[i].Key, Data: entries[i].Value}
	}
	return values
}

// advance delivers to the node all that is possible. It needs no timer, because it is called before every use of the result. The caller
// holds b.mu.
func (b *Broadcaster) advance(now time.Time) {
	for more := b.node != nil; more; {
		deliveries, _ := b.node.Next(now, readBatch)
		more = len(deliveries) >= readBatch
		for _, d := range deliveries {
			b.frontier.Add(d)
			if d.Event == nil {
				b.stats.Gaps++
				continue
			}
			if b.stats.Delivered++; len(d.Event.Missing) > 0 {
				b.stats.Missing++
			}
		}
	}
}

// await blocks until c is closed. It returns replica.ErrStopped or the error of ctx if Run or ctx has ended.
func (b *Broadcaster) await(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
	case <-ctx.Done():
	case <-b.stopped:
	}
	return b.ended(ctx)
}

func (b *Broadcaster) ended(ctx context.Context) error {
	select {
	case <-b.stopped:
		return cmp.Or(ctx.Err(), layer.Stopped(b.replica))
	default:
		return ctx.Err()
	}
}

// Stats returns the present counters. It does not wait for Run.
func (b *Broadcaster) Stats() Stats {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.advance(time.Now())
	s := b.stats
	s.Retained = b.logs.Retained(Cursor{})
	return s
}
