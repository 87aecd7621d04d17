// Package live reports gauges and computes their aggregates on a running replica.
//
// An exact aggregate is a fold over the signed values of the members that this node sees as alive or suspect. It is not a snapshot of one
// instant, because each member publishes its changes at most once per [Result.Interval]. An estimated aggregate is computed by push-sum
// gossip. It is at most 30 s old in a network of any size, but its values are not signed and it has no quantiles.
package live

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate/internal/estimate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

var (
	// ErrNotAllowed means that the access list does not let this node report gauges.
	ErrNotAllowed = errors.New("the access list does not allow this node to report gauges")
	// ErrNoEstimates means that Config.Estimates is off.
	ErrNoEstimates = errors.New("estimated gauges are disabled on this node")
)

// Config configures an Aggregator.
type Config struct {
	// Topic is the state topic that carries the gauges; "" selects the replica's first one.
	Topic string
	// Estimates lets this node take part in push-sum while a live member reports an estimated gauge. Any peer can falsify an estimate
	// without being traced, so turn it off in an open network that untrusted peers can reach.
	Estimates bool
}

// DefaultConfig returns the configuration for the first topic, with estimates on.
func DefaultConfig() Config { return Config{Estimates: true} }

// Stats are the counters of an Aggregator since its start, and one gauge.
type Stats struct {
	Published, PublishFailed uint64 // writes of this node's entry
	MalformedEntries         uint64 // entries of members that were read as absent
	Sent, Received           uint64 // push-sum messages
	MalformedMessages        uint64 // push-sum messages that were rejected

	Gauges int // gauges that this node reports now
}

// Aggregator reports this node's gauges on one topic and aggregates those of all members. A replica must have at most one per topic.
// Its methods are safe for concurrent use, and wait until Run has read the replica's state. They return replica.ErrStopped after Run has
// ended.
type Aggregator struct {
	replica   *replica.Replica
	topic     *replica.Topic
	self      peer.ID
	estimates bool

	changes      chan change   // to the goroutine of publish
	ownChanged   chan struct{} // holds a token when this node's entry has to be read again
	namesChanged chan struct{} // holds a token when an entry with estimated gauges has changed
	loaded       chan struct{} // closed when entries and own hold the replica's state
	stopped      chan struct{} // closed when Run returns

	countdowns countdowns // owned by the goroutine of publish

	mu      sync.Mutex
	entries map[peer.ID]entry
	own     []aggregate.Gauge // including changes that are not yet published
	sum     estimate.PushSum
	stats   Stats
}

// entry is the decoded value of one member. Its slice is never modified.
type entry struct {
	version gossipstate.Version
	gauges  []aggregate.Gauge
}

// New returns an Aggregator for one topic of r. It starts nothing: call Run. The error is a *replica.UnknownTopicError.
func New(r *replica.Replica, cfg Config) (*Aggregator, error) {
	topic, err := r.Topic(cfg.Topic)
	if err != nil {
		return nil, err
	}
	return &Aggregator{
		replica: r, topic: topic, self: r.Host().ID(), estimates: cfg.Estimates, entries: map[peer.ID]entry{},
		countdowns: countdowns{},
		changes:    make(chan change), ownChanged: make(chan struct{}, 1), namesChanged: make(chan struct{}, 1),
		loaded: make(chan struct{}), stopped: make(chan struct{}),
	}, nil
}

// Run follows the replica's state, publishes this node's gauges and takes part in push-sum, until ctx ends or the replica stops. It then
// returns nil. Call it once. It sends nothing while no member reports a gauge.
func (a *Aggregator) Run(ctx context.Context) error {
	defer close(a.stopped)
	g, inner := errgroup.WithContext(ctx)
	followed := make(chan struct{})
	g.Go(func() error { return a.follow(inner, followed) })
	g.Go(func() error { return a.publish(inner, followed) })
	if a.estimates {
		g.Go(func() error { return a.estimate(inner) })
	}
	if err := g.Wait(); ctx.Err() == nil && !errors.Is(err, replica.ErrStopped) {
		return err
	}
	return nil
}

// follow keeps a.entries up to date. It closes followed once they are complete.
func (a *Aggregator) follow(ctx context.Context, followed chan<- struct{}) error {
	if _, err := a.replica.Generation(ctx); err != nil { // wait for the replica's first sync
		return err
	}
	complete := sync.OnceFunc(func() { close(followed) })
	for owners, err := range layer.Follow(ctx, a.replica, a.topic, aggregate.Key) {
		if err != nil {
			return err
		}
		for _, o := range owners {
			a.update(o)
		}
		complete()
	}
	return nil
}

func (a *Aggregator) update(o layer.Owner) {
	a.mu.Lock()
	defer a.mu.Unlock()
	old := a.entries[o.ID]
	delete(a.entries, o.ID)
	if o.ID == a.self {
		wait.Signal(a.ownChanged)
	}
	if len(o.Values) == 0 || o.Values[0].Key != aggregate.Key { // the values are sorted, so longer keys come later
		return
	}
	gauges, err := estimate.DecodeEntry(o.Values[0].Value)
	if err != nil && o.Values[0].Version != old.version {
		a.stats.MalformedEntries++
	}
	a.entries[o.ID] = entry{o.Values[0].Version, gauges}
	if declares(gauges) {
		wait.Signal(a.namesChanged)
	}
}

// view is the set of live members at one moment.
type view struct {
	members []aggregate.Member // those that are alive or suspect
	alive   map[peer.ID]bool   // those that are alive and whose values count
}

// view returns the live members with their gauges. This node's gauges include the changes that are not yet published.
func (a *Aggregator) view(ctx context.Context) (view, error) {
	members, err := a.replica.Members(ctx)
	if err != nil {
		return view{}, err
	}
	v := view{alive: map[peer.ID]bool{}}
	for _, m := range members {
		alive := m.Status == liveness.Alive.String()
		if !alive && m.Status != liveness.Suspect.String() {
			continue
		}
		id, err := replica.OwnerOf(m.ID)
		if err != nil {
			return view{}, err
		}
		member := aggregate.Member{ID: id, Tags: m.Tags}
		if m.MayHold(a.topic.Name()) && a.replica.Contributes(m.ID, aggregate.Key) {
			member.Gauges, v.alive[m.ID] = a.gaugesOf(m.ID), alive
		}
		v.members = append(v.members, member)
	}
	return v, nil
}

func (a *Aggregator) gaugesOf(p peer.ID) []aggregate.Gauge {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p == a.self {
		return a.own
	}
	return a.entries[p].gauges
}

// reporters counts the members that report any gauge.
func (v view) reporters() (n int) {
	for _, m := range v.members {
		if len(m.Gauges) > 0 {
			n++
		}
	}
	return n
}

// names returns the number of reporters of each estimated gauge, or of each exact one.
func (v view) names(estimated bool) map[string]int {
	names := map[string]int{}
	for _, m := range v.members {
		for _, g := range m.Gauges {
			if g.Estimated == estimated {
				names[g.Name]++
			}
		}
	}
	return names
}

// await blocks until the Aggregator has read the replica's state.
func (a *Aggregator) await(ctx context.Context) error {
	select {
	case <-a.loaded:
	case <-ctx.Done():
	case <-a.stopped:
	}
	select {
	case <-a.stopped:
		return cmp.Or(ctx.Err(), layer.Stopped(a.replica))
	default:
		return ctx.Err()
	}
}

// Stats returns the present counters. It does not wait for Run.
func (a *Aggregator) Stats() Stats {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.stats
	s.Gauges = len(a.own)
	return s
}

// count adds one to a field of a.stats.
func (a *Aggregator) count(counter *uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	*counter++
}
