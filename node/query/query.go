// Package query sends a request to many members at once, and returns each one's answer or the reason why there is none.
//
// A query is not gossiped, stored or retried. The asker selects the targets from its member list and calls each of them directly, so
// a responder runs at most once per query. Section 28 of gossipstate/PROTOCOL.md specifies the messages.
package query

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/callback"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/cache"
)

const (
	// MaxPayload is the size limit of a query's payload and of each answer, in bytes.
	MaxPayload = 16 << 10
	// DefaultTimeout is how long a query waits for answers unless Options.Timeout is set (guess).
	DefaultTimeout = 15 * time.Second
	// maxTimeout is the longest Options.Timeout.
	maxTimeout = 5 * time.Minute

	// Ping is the name of a built-in query that every node answers with "pong".
	Ping = "ping"
	// BuiltinPrefix starts the names of all other built-in queries.
	BuiltinPrefix = "p2pnode."
)

var (
	// ErrInvalid is wrapped by the errors for a payload or timeout that is out of range, and for a name that is reserved or taken.
	ErrInvalid = errors.New("invalid query")
	// ErrDenied is what a Responder returns to refuse an asker. The asker gets the reason Denied.
	ErrDenied = errors.New("the asker is not allowed to run this query")
	// ErrBusy is what a Responder returns when it has no capacity. The asker gets the reason Busy.
	ErrBusy = errors.New("too many queries are in progress")
)

// Reason says why a target gave no answer. More reasons may be added.
type Reason string

// The reasons that a target reports.
const (
	NoResponder Reason = "no-responder" // the target has no responder for the name
	Denied      Reason = "denied"       // the responder refused this asker
	Busy        Reason = "busy"         // a rate or concurrency limit was reached; the responder did not run
	Failed      Reason = "failed"       // the responder returned an error or too large an answer
)

// The reasons that the asker determines. Except with Unsupported, the responder may have run.
const (
	Unsupported Reason = "unsupported" // the target runs a version without queries
	Unreachable Reason = "unreachable" // the connection could not be opened or broke, or the member died or left
	Timeout     Reason = "timeout"     // there was no answer in time
	Malformed   Reason = "malformed"   // the target's response violates the protocol
)

// Answer is the outcome of a query for one target.
type Answer struct {
	From    peer.ID
	Name    string        // the member's name; "" if it is not known, and from Ask
	Payload []byte        // nil if there is a Reason
	Reason  Reason        // "" if the target answered
	Detail  string        // explains Reason to humans; it may come from the target, so escape it for a terminal
	Elapsed time.Duration // from the start of the query until the outcome was known
	// RTT is the time from sending the request to the target's first response, without dialling. It includes up to 100 ms of the
	// responder's time. It is 0 for this node and if the target did not respond.
	RTT time.Duration
}

// Request is a query as its responder sees it.
type Request struct {
	ID      uint64  // random, and the same for all targets of the query
	From    peer.ID // the authenticated asker
	Name    string
	Payload []byte
}

// Responder answers a query with at most MaxPayload bytes. It is called concurrently and must return when ctx ends, which happens at the
// asker's timeout. The text of an error or a panic is sent to the asker. A call that is still running 5 s after ctx has ended is
// abandoned. While 32 such calls of a responder are running, its askers get the reason Busy.
//
// With authorities only members that are not read-only can ask. In a non-private network anybody can, so a responder that does something
// costly or sensitive should check Request.From and return ErrDenied.
type Responder func(ctx context.Context, r Request) ([]byte, error)

// Config configures a Service. The zero Config is valid.
type Config struct {
	// Builtin holds responders whose names start with BuiltinPrefix. Respond can neither register nor replace such names.
	Builtin map[string]Responder
	// KeepPeers is the number of connected peers up to which a connection that was opened for a query stays open for the next one.
	// Closing it later is left to the host's connection management. Above that number it is closed after the exchange.
	KeepPeers int
	// Logger receives the stacks of responders that panic, and reports of abandoned calls. If it is nil, nothing is logged.
	Logger *slog.Logger
}

// Counters count events since the start. The maps are keyed by Reason, with "" for an answer.
type Counters struct {
	Asked    uint64            // queries that this node started
	Outcomes map[Reason]uint64 // outcomes of those queries, one per target
	Served   map[Reason]uint64 // requests to this node; Malformed counts those that could not be decoded
}

// Service asks and answers the queries of one node. Its methods are safe for concurrent use.
type Service struct {
	replica   *replica.Replica
	host      host.Host
	protocol  protocol.ID
	keepPeers int
	dials     chan struct{} // semaphore of maxDials

	running   sync.WaitGroup // responders
	callbacks *callback.Runner

	mu         sync.Mutex
	stopped    bool
	responders map[string]Responder
	calls      map[callKey]*call
	limiters   cache.LRU[peer.ID, *rate.Limiter]
	counters   Counters
}

// New returns the service of a replica and registers the query protocol on its host. Call Run to tie the responders to a context.
func New(r *replica.Replica, cfg Config) (*Service, error) {
	limiters := cache.New[peer.ID, *rate.Limiter](maxLimiters)
	s := &Service{
		replica: r, host: r.Host(), protocol: protocolOf(r.Network()), keepPeers: cfg.KeepPeers, dials: make(chan struct{}, maxDials),
		responders: map[string]Responder{Ping: pong}, calls: map[callKey]*call{}, limiters: limiters,
		callbacks: callback.NewRunner(cfg.Logger),
		counters:  Counters{Outcomes: map[Reason]uint64{}, Served: map[Reason]uint64{}},
	}
	for name, f := range cfg.Builtin {
		if gossipstate.CheckName("query", name) != nil || !strings.HasPrefix(name, BuiltinPrefix) {
			return nil, fmt.Errorf("%w: built-in query %q needs a valid name that starts with %q", ErrInvalid, name, BuiltinPrefix)
		}
		s.responders[name] = f
	}
	s.host.SetStreamHandler(s.protocol, s.serve)
	return s, nil
}

func pong(context.Context, Request) ([]byte, error) { return []byte("pong"), nil }

// Run waits until ctx ends. It then cancels the responders that are running and waits up to 5 s for them. Later requests get
// the reason Busy.
func (s *Service) Run(ctx context.Context) {
	<-ctx.Done()
	s.mu.Lock()
	s.stopped = true
	for _, c := range s.calls {
		c.cancel()
	}
	s.mu.Unlock()
	s.running.Wait()
}

// Reserved reports whether name belongs to a built-in query. Such a query can be asked, but Respond refuses its name.
func Reserved(name string) bool { return name == Ping || strings.HasPrefix(name, BuiltinPrefix) }

// Respond makes f answer the queries called name, until stop is called. It returns a *gossipstate.NameError for a malformed name, and
// ErrInvalid for one that is reserved or has a responder.
func (s *Service) Respond(name string, f Responder) (stop func(), err error) {
	if err := gossipstate.CheckName("query", name); err != nil {
		return nil, err
	}
	if Reserved(name) {
		return nil, fmt.Errorf("%w: the name %q is reserved for a built-in query", ErrInvalid, name)
	}
	if f == nil {
		return nil, fmt.Errorf("%w: the responder for %q is nil", ErrInvalid, name)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.responders[name] != nil {
		return nil, fmt.Errorf("%w: %q has a responder already", ErrInvalid, name)
	}
	s.responders[name] = f
	return sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.responders, name)
	}), nil
}

// Abandoned returns how many calls are still running although the service has stopped waiting for them. The keys are
// "responder NAME".
func (s *Service) Abandoned() map[string]int { return s.callbacks.Abandoned() }

// Counters returns a copy of the counters.
func (s *Service) Counters() Counters {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Counters{Asked: s.counters.Asked, Outcomes: maps.Clone(s.counters.Outcomes), Served: maps.Clone(s.counters.Served)}
}

// count adds one to an entry of a map in s.counters.
func (s *Service) count(m map[Reason]uint64, r Reason) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m[r]++
}
