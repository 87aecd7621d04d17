// This file holds Sim and its event loop.

package sim

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/limits"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// networkName is the name of the simulated network. mainTopicName is the topic that every node joins in addition to wire.Members.
const (
	networkName   = "sim"
	mainTopicName = "main"
)

// Sim is one simulated network. Make one with New; it is not safe for concurrent use.
type Sim struct {
	cfg   Config
	rng   *rand.Rand // for the network; each process has its own
	clock time.Duration
	queue queue
	seq   uint64
	nodes []*node
	byID  map[wire.ID]*node
	edges []*edge

	authority *node       // nil in a non-private network
	quota     wire.Limits // of each owner on Main
	maxMemory int         // of each node
	watcher   watcher     // may be nil

	sides    []int         // the side of the partition that each node is on; nil if there is no partition
	parted   time.Duration // when sides last changed
	cuts     int           // how often sides has changed
	rumors   int           // number of rumors published so far
	captured []*rumor      // the rumors published while capture is set
	capture  bool
	verified map[[32]byte]*wire.Verified
	seen     []sighting
	spread   spreadReport

	breaks func(st *stream, side int) bool // reports whether a stream breaks instead of carrying its next frame from side; may be nil
	// geography returns the latency between two nodes, for new edges. If it is nil, latencies are random.
	geography func(a, b int) time.Duration

	trace     uint64
	events    uint64
	violation *violationError
}

// New builds the network that cfg describes. Its nodes start during the first Run. The error is that of Config.Validate.
func New(cfg Config) (*Sim, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s := &Sim{
		cfg: cfg, rng: rand.New(rand.NewPCG(cfg.Seed, 0)), byID: map[wire.ID]*node{}, verified: map[[32]byte]*wire.Verified{},
		quota: limits.Accepted(), maxMemory: holder.DefaultMemory,
	}
	for i := range cfg.Nodes {
		s.add(i >= s.members())
	}
	s.lay()
	for _, n := range s.nodes {
		s.after(s.within(cfg.StartSpread), nil, func() {
			if n.proc == nil {
				s.start(n)
			}
		})
	}
	return s, nil
}

// lay builds an overlay of all nodes. If there are followers, it adds a second one of only the members, for their
// beats.
func (s *Sim) lay() {
	linked := map[[2]int]bool{}
	for _, pair := range overlay(s.cfg.Nodes, s.cfg.Degree, s.rng) {
		linked[pair] = true
		s.link(s.nodes[pair[0]], s.nodes[pair[1]])
	}
	if s.cfg.Followers == 0 {
		return
	}
	for _, pair := range overlay(s.members(), s.cfg.Degree, s.rng) {
		if !linked[pair] {
			s.link(s.nodes[pair[0]], s.nodes[pair[1]])
		}
	}
}

// add creates another node.
func (s *Sim) add(follows bool) *node {
	n := newNode(s, len(s.nodes), follows)
	s.nodes = append(s.nodes, n)
	s.byID[n.id] = n
	return n
}

// members returns the number of members. They are the first nodes, and the followers come after them.
func (s *Sim) members() int { return s.cfg.Nodes - s.cfg.Followers }

// epoch is the wall time at which every run starts.
var epoch = time.Unix(1_700_000_000, 0).UTC()

func (s *Sim) now() time.Time { return epoch.Add(s.clock) }

// Now returns the virtual time since the start.
func (s *Sim) Now() time.Duration { return s.clock }

// Run advances the simulation to the given time since the start. The error is a *Violation, which every later call returns too.
func (s *Sim) Run(until time.Duration) error {
	for s.violation == nil && len(s.queue) > 0 && s.queue[0].at <= until {
		s.step()
	}
	if s.violation != nil {
		return s.violation
	}
	s.clock = max(s.clock, until)
	return nil
}

// RunFor advances the simulation by d, like Run.
func (s *Sim) RunFor(d time.Duration) error { return s.Run(s.clock + d) }

func (s *Sim) step() {
	e := s.queue.pop()
	if e.to != nil {
		if !e.to.running() {
			return
		}
		if thaw := e.to.node.frozen; thaw > e.at {
			e.at = thaw
			s.queue.push(e)
			return
		}
		s.note(uint64(e.to.node.index))
	}
	s.clock = e.at
	s.events++
	s.note(uint64(e.at))
	if e.to == nil || e.first {
		e.do()
	} else {
		e.to.schedule(e.do)
	}
	if e.to.running() {
		e.to.afterEvent()
	}
}

// after schedules do to run after d in the process to. It is discarded if that process ends, and delayed while it is
// frozen.
func (s *Sim) after(d time.Duration, to *process, do func()) {
	s.seq++
	s.queue.push(event{at: s.clock + d, seq: s.seq, to: to, do: do})
}

// note adds x to the trace.
func (s *Sim) note(x uint64) {
	s.trace = (bits.RotateLeft64(s.trace, 29) ^ x) * 0x9e3779b97f4a7c15
}

// within returns a random duration in [0, d).
func (s *Sim) within(d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return time.Duration(s.rng.Int64N(int64(d)))
}

// chance returns true with probability p. It draws no random number for 0, so that a disabled fault does not affect
// others.
func (s *Sim) chance(p float64) bool { return p > 0 && s.rng.Float64() < p }

// violationError is a violated invariant. Its text includes the seed and the time needed to reproduce it.
type violationError struct {
	Seed uint64
	At   time.Duration
	What string
}

func (v *violationError) Error() string {
	return fmt.Sprintf("seed %d at %s: %s", v.Seed, v.At, v.What)
}

// fail ends the run with a violation. Only the first one is kept.
func (s *Sim) fail(format string, args ...any) {
	if s.violation == nil {
		s.violation = &violationError{Seed: s.cfg.Seed, At: s.clock, What: fmt.Sprintf(format, args...)}
	}
}
