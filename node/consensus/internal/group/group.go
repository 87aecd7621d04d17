// Package group runs a Raft group among a few nodes, the voters, and lets every node send requests to it. It founds the group, stores
// its log, changes its membership and publishes its leader. What the log means is left to a Service.
//
// Section 30 of gossipstate/PROTOCOL.md specifies the messages and the rules.
package group

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

const (
	// Key is the key under which a voter publishes its record.
	Key = gossipstate.LayerPrefix + "consensus"
	// MaxVoters is the size limit of a group.
	MaxVoters = 7
	// MaxMessage is the size limit of a command, a request and an answer, in bytes.
	MaxMessage = 1 << 20

	// electionTicks is the number of Raft ticks in an election timeout. The leader sends a heartbeat at every tick.
	electionTicks = 10
	// The log retains at least this many entries, or this many bytes of them.
	retainEntries = 65_536
	retainBytes   = 64 << 20
)

// ID identifies a group. The zero ID means none.
type ID [16]byte

// String returns the ID in hexadecimal, or "" for the zero ID.
func (id ID) String() string {
	if id == (ID{}) {
		return ""
	}
	return hex.EncodeToString(id[:])
}

// StateMachine is the deterministic state that the log builds. Its methods are called on one goroutine and must not block.
//
// An index is a Raft index plus the group's base. It starts above the founding time in Unix seconds times 2^20, only rises, and jumps
// at a recovery.
type StateMachine interface {
	// Apply executes a committed command. Its result is returned by Leader.Propose. command is immutable and may be retained.
	Apply(index uint64, command []byte) any
	// Recover marks the point at which the log continues in a successor group, or at which a new group has learned of an earlier one.
	Recover(index uint64)
	// Compact tells the live instance that the entries up to index have left the log.
	Compact(index uint64)
	// Snapshot encodes the state, in at most 4 MiB. It is called only on the lagging instance.
	Snapshot() []byte
	// Restore replaces the state. It is called before any other method. An empty snapshot is the initial state.
	Restore(snapshot []byte) error
}

// Service is the application of a group.
type Service interface {
	// NewMachine is called twice whenever the voter starts. The live instance applies entries as they commit. The lagging one applies
	// them as they leave the log, so that the snapshot is the state before the oldest retained entry.
	NewMachine(live bool) StateMachine
	// Lead runs while this node leads, from the time that all entries of earlier terms are applied. It must return when ctx ends.
	// Calls never overlap.
	Lead(ctx context.Context, l *Leader)
	// Handle answers a request. It is called concurrently and may block until ctx ends. ErrNotLeader makes the caller try another voter,
	// ErrNotClient reaches it unchanged, and any other error as a *RemoteError.
	Handle(ctx context.Context, r Request) ([]byte, error)
}

// Request is a request as a voter sees it.
type Request struct {
	From    peer.ID // the authenticated sender, which may be this node
	Client  bool    // From may change the state; other peers may only read
	Body    []byte
	Group   ID
	Machine StateMachine // the live instance
	Leader  *Leader      // nil if the request came by CallAny and this voter does not lead
}

// View is what a node knows about the group. It may be out of date.
type View struct {
	Group, Predecessor ID
	Term               uint64
	Leader             peer.ID   // "" if none is known
	Voters             []peer.ID // sorted, with learners; the configured list while no group is known
	RolledBack         bool      // see ErrRolledBack
	Unpublished        uint64    // 0 unless a voter has called SetUnpublished; it then changes as the log grows
}

// Config configures a Group.
type Config struct {
	Voters          []peer.ID     // none turns the group off
	Clients         []peer.ID     // in a non-private network, the peers beside the voters that may change the state
	AnyClient       bool          // in a non-private network, every peer may
	TrustMembers    bool          // in a non-private network, any member may lead this node to the group
	MaxLease        time.Duration // how long a client may rely on an answer; a new group calls Recover if it is within that of an earlier one
	Topic           string
	Dir             string
	ElectionTimeout time.Duration
	Logger          *slog.Logger

	// The remaining fields are for tests.
	RetainEntries int          // replaces retainEntries if it is not 0
	BeforeStep    func()       // called by the voter's goroutine whenever it has woken up
	AroundWrite   func() error // called before and after each write to the store; an error is treated as that of the write
}

// Group is one node's part in a group: as a voter if it is one, and as a client. Its methods are safe for concurrent use.
type Group struct {
	cfg     Config
	replica *replica.Replica
	topic   *replica.Topic
	service Service
	self    peer.ID
	log     *slog.Logger
	listed  bool // this node is configured as a voter, or has the store of one

	tasks       chan func(*supervisor)
	wake        signal // of the supervisor
	republish   signal
	leased      signal // of stayConnected
	evidence    atomic.Pointer[evidence]
	unpublished atomic.Bool
	stopped     chan struct{}
	streams     streamSet
	counters    counters

	mu        sync.Mutex
	records   map[peer.ID]record // what the other nodes publish
	notices   map[peer.ID]notice // likewise; replaced, never changed
	requested ID                 // the latest group other than the voter's that a client has named in a request
	history   history
	members   map[peer.ID]member // from the failure detector
	own       []byte             // the record to publish; nil if there is none
	voter     *voter             // nil unless Raft is running
	known     supervisorState
	view      View
	changed   chan struct{} // closed and replaced when view changes
	route     route
}

// New returns a node's part in the group of cfg.Voters. It starts nothing, and registers its protocols only if the node is a voter.
func New(r *replica.Replica, cfg Config, s Service) (*Group, error) {
	topic, err := r.Topic(cfg.Topic)
	if err != nil {
		return nil, err
	}
	cfg.Voters = slices.Compact(slices.Sorted(slices.Values(cfg.Voters)))
	for _, p := range cfg.Voters {
		if _, err := replica.OwnerOf(p); err != nil {
			return nil, fmt.Errorf("voter %s: %w", p, err)
		}
	}
	if cfg.RetainEntries == 0 {
		cfg.RetainEntries = retainEntries
	}
	g := &Group{
		cfg: cfg, replica: r, topic: topic, service: s, self: r.Host().ID(), log: cfg.Logger,
		tasks: make(chan func(*supervisor)), wake: newSignal(), republish: newSignal(), leased: newSignal(), stopped: make(chan struct{}),
		records: map[peer.ID]record{}, members: map[peer.ID]member{}, view: View{Voters: cfg.Voters}, changed: make(chan struct{}),
	}
	g.evidence.Store(&evidence{})
	if g.log == nil {
		g.log = slog.New(slog.DiscardHandler)
	}
	if !g.Configured() {
		return g, nil
	}
	_, err = os.Stat(filepath.Join(cfg.Dir, storeFile))
	if g.listed = err == nil || slices.Contains(cfg.Voters, g.self); g.listed {
		r.Host().SetStreamHandler(raftProtocol(r.Network()), g.streams.handler(g.serveRaft))
		r.Host().SetStreamHandler(CallProtocol(r.Network()), g.streams.handler(g.serveCall))
	}
	return g, nil
}

// Run takes part in the group until ctx ends or the replica stops, and returns nil after its goroutines have ended. A failure of the
// voter does not end it: Status reports that.
func (g *Group) Run(ctx context.Context) error {
	defer g.streams.close()
	defer close(g.stopped)
	if !g.Configured() {
		<-ctx.Done()
		return nil
	}
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.Go(func() error { return g.watchRecords(ctx) })
	tasks.Go(func() error { return g.watchMembers(ctx) })
	tasks.Go(func() error { return g.publish(ctx) })
	tasks.Go(func() error { return g.stayConnected(ctx) })
	tasks.Go(func() error { return (&supervisor{Group: g}).run(ctx) })
	if err := tasks.Wait(); !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, replica.ErrStopped) {
		return err
	}
	return nil
}

// Configured reports whether the configuration lists voters.
func (g *Group) Configured() bool { return len(g.cfg.Voters) > 0 }

// Replica returns the replica that the group runs on.
func (g *Group) Replica() *replica.Replica { return g.replica }

// Topic returns the topic on which the voters publish.
func (g *Group) Topic() *replica.Topic { return g.topic }

// ElectionTimeout returns the configured election timeout.
func (g *Group) ElectionTimeout() time.Duration { return g.cfg.ElectionTimeout }

func (g *Group) tick() time.Duration { return g.cfg.ElectionTimeout / electionTicks }

// View returns the current view, and a channel that is closed when it changes. The caller must not modify View.Voters.
func (g *Group) View() (View, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.view, g.changed
}

// Machine returns the live state machine of this node's voter and its group, or nil if no voter is running.
func (g *Group) Machine() (StateMachine, ID) {
	if v := g.running(); v != nil {
		return v.machine, v.id.Group
	}
	return nil, ID{}
}

// SetUnpublished tells all nodes whether the Service's keys are behind the log. It needs no free quota, as the record keeps its size.
func (g *Group) SetUnpublished(behind bool) {
	if g.unpublished.Swap(behind) != behind {
		g.wake.raise()
	}
}

// running returns this node's voter, or nil.
func (g *Group) running() *voter {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.voter
}

// signal wakes a goroutine. Signals that it has not yet taken are merged.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) raise() {
	wait.Signal(s)
}
