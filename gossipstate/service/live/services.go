// Package live runs service discovery on a replica: it publishes this node's instances, runs their checks, and maintains the catalog
// of all nodes' instances. It sends nothing while nothing changes.
package live

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/callback"
	"github.com/p2pnode/p2pnode/gossipstate/deep"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// ErrNotSynced means that the catalog may lack instances, because this node has not received the network's state since it started,
// or is no longer admitted to the network.
var ErrNotSynced = errors.New("the service catalog is not available: this node has not yet synced with a peer")

var errNoMember = fmt.Errorf("%w since it was revoked or retired", ErrNotSynced)

// Config configures Services. The zero value is valid.
type Config struct {
	// Topic is the state topic that holds the records; "" selects the replica's first one. The replica must not leave it.
	Topic string
	// Configured are the instances of the node's configuration: see Services.Configure.
	Configured []service.Definition
	// RunCommand runs the CheckCommand of a definition, concurrently for several. Its error is published. If it is nil, such checks fail.
	// A panic fails the check too, and so does a call that is still running 5 s after the check's timeout, which is abandoned.
	RunCommand func(context.Context, service.Definition) error
	// AwaitSync is called once the replica is ready, and blocks until its state is complete enough to answer lookups. The default is
	// Replica.AwaitSync, which needs a peer.
	AwaitSync func(context.Context) error
	// StaleFor is how long the instances of silent members keep their status while the topic is cut off; 0 for not at all.
	StaleFor time.Duration
	// Logger may be nil.
	Logger *slog.Logger
}

// Services is the service discovery of one replica. Its methods are safe for concurrent use.
type Services struct {
	cfg     Config
	replica *replica.Replica
	topic   *replica.Topic
	members *replica.Topic
	sealer  sealer

	callbacks *callback.Runner // calls RunCommand and AwaitSync

	registry registry // writes this node's keys
	reader   reader   // reads all nodes' keys

	current     atomic.Pointer[snapshot]
	synced      chan struct{} // closed with the first catalog
	closeSynced sync.Once
	stopped     chan struct{} // closed when Run returns
}

// snapshot is a result of Services.Catalog.
type snapshot struct {
	catalog  *service.Catalog
	err      error
	replaced chan struct{} // closed when there is a newer snapshot
}

// New returns the services of r. It starts nothing: call Run. Errors: *replica.UnknownTopicError, *service.FieldError and ErrTooMany.
func New(r *replica.Replica, cfg Config) (*Services, error) {
	topic, err := r.Topic(cfg.Topic)
	if err != nil {
		return nil, err
	}
	configured, err := byID(deep.Copy(cfg.Configured))
	if err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.AwaitSync == nil {
		cfg.AwaitSync = r.AwaitSync
	}
	s := &Services{cfg: cfg, replica: r, topic: topic, synced: make(chan struct{}), stopped: make(chan struct{})}
	s.callbacks = callback.NewRunner(cfg.Logger)
	if s.members, err = r.Topic(gossipstate.Members); err != nil {
		return nil, err
	}
	if s.sealer, err = newSealer(r.Host().Peerstore().PrivKey(s.self())); err != nil {
		return nil, err
	}
	s.registry = registry{s: s, configured: configured, requests: make(chan request), wake: newSignal()}
	s.reader = reader{s: s, wake: newSignal()}
	s.current.Store(&snapshot{err: ErrNotSynced, replaced: make(chan struct{})})
	return s, nil
}

// Run works until ctx ends or the replica stops, and then returns nil. Call it once.
func (s *Services) Run(ctx context.Context) error {
	defer close(s.stopped)
	defer func() { s.publish(nil, layer.Stopped(s.replica)) }()
	_, err := s.replica.Generation(ctx) // waits until the replica is ready
	if err == nil {
		err = runAll(ctx, s.registry.run, s.reader.run)
	}
	if ctx.Err() != nil || errors.Is(err, replica.ErrStopped) {
		return nil
	}
	return err
}

// call runs a function of the Config.
func (s *Services) call(ctx context.Context, name string, f func(context.Context) error) error {
	_, err := callback.Call(ctx, s.callbacks, name, func() (any, error) { return nil, f(ctx) })
	return err
}

func (s *Services) publish(c *service.Catalog, err error) {
	old := s.current.Swap(&snapshot{c.Copying(), err, make(chan struct{})})
	if close(old.replaced); c != nil {
		s.closeSynced.Do(func() { close(s.synced) })
	}
}

// Synced returns a channel that is closed once there is a catalog.
func (s *Services) Synced() <-chan struct{} { return s.synced }

// Catalog returns the present catalog without blocking. Its index starts at service.FirstIndex.
// Errors: ErrNotSynced and replica.ErrStopped.
func (s *Services) Catalog() (*service.Catalog, error) {
	now := s.current.Load()
	return now.catalog, now.err
}

// Wait is like Catalog, but blocks for as long as the catalog has the given index. It also returns the error of ctx.
func (s *Services) Wait(ctx context.Context, index uint64) (*service.Catalog, error) {
	if now := s.current.Load(); now.err == nil && now.catalog.Index() == index {
		if err := s.await(ctx, now.replaced); err != nil {
			return nil, err
		}
	}
	return s.Catalog()
}

// Watch yields the catalog once this node has synced, and again whenever the service called name changes, or anything for "". A slow
// consumer misses only intermediate states. An error ends the sequence: replica.ErrStopped or that of ctx.
func (s *Services) Watch(ctx context.Context, name string) iter.Seq2[*service.Catalog, error] {
	return func(yield func(*service.Catalog, error) bool) {
		var err error
		for last := service.NewCatalog(0); err == nil; {
			now := s.current.Load()
			c := now.catalog
			if c == nil || c == last {
				err = s.await(ctx, now.replaced)
				continue
			}
			was, is := last.Shared().Service(name), c.Shared().Service(name)
			changed := name == "" || last.Index() == 0 || was != is && len(was.Instances)+len(is.Instances) > 0
			if last = c; changed && !yield(c, nil) {
				return
			}
		}
		yield(nil, err)
	}
}

func (s *Services) await(ctx context.Context, event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-s.stopped:
		return layer.Stopped(s.replica)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// runAll runs the functions concurrently. The first error cancels the others.
func runAll(ctx context.Context, all ...func(context.Context) error) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, run := range all {
		g.Go(func() error { return run(ctx) })
	}
	return g.Wait()
}

// signal holds a token while its receiver has work.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) raise() {
	wait.Signal(s)
}
