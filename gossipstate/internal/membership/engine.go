// Package membership holds everything between a beat frame and a verdict: it runs the beat streams, feeds the failure detector, and
// decides when to probe and accuse. It is pure, and packages replica and sim both run it.
//
// A driver moves bytes and reports what happened. It passes each event to a method of Engine, which returns the resulting status
// changes. It then carries out what Ready returns, and calls Tick at Due or NextRound. A condition on a member's status or on a
// timeout does not belong in a driver.
package membership

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// signRetry is the delay after a digest could not be signed.
const signRetry = time.Second

// Node holds the parts of a node that the engine works with. Its functions have no side effects.
type Node struct {
	Self    *policy.Self
	Table   *liveness.Table
	Members *gossipstate.State // the topic "members"
	Load    *load.Meter

	View      func(now time.Time) policy.View
	Topics    func() []string // the topics that the node holds; the engine retains the slice
	Connected func(wire.ID) bool

	Neighbours int  // how many the node wants
	Follower   bool // it receives no beats, and so judges no member
}

// Ready is the work that a driver must carry out, in the order of the fields.
type Ready struct {
	Transitions []liveness.Transition // caused by the results of dials
	Counts      []Count

	Close     []*Stream // reset these streams
	Open      []wire.ID // open a stream to each peer, then call Opened and, on success, Admit
	Send      []*Stream // call Frame for each, and send the result
	FindPort  []*Stream // look for the TCP port at which the neighbour authenticates, and set PortKnown
	ProbePort []*Stream // connect to that port, and call PortRefused if it refuses
	Dial      []Dial    // dial each member, and call Dialled

	// Sign asks for a new digest on "members", with the change in Accusations if there is one. Call SignFailed if that fails.
	Sign        bool
	Accusations []gossipstate.Mutation
}

// Count is one event for the node's counters.
type Count struct{ Name, Label string }

// The names of counts.
const (
	CountBeat       = "beat"
	CountProbe      = "probe"
	CountAccusation = "accusation"
)

// Engine is the membership state machine of one process. Make one with New. It is not safe for concurrent use.
type Engine struct {
	nextBusySync time.Time // see policy.BusySyncEvery

	node       Node
	table      *liveness.Table
	me         *policy.Self
	neighbours *policy.Neighbours
	streams    []*Stream // running, oldest first
	settling   []*Stream // lost while their connection seemed intact, oldest first
	dials      *liveness.Dials
	results    []dialResult // not yet delivered
	acks       acknowledgements

	ready      Ready
	dirty      bool // there has been input since the last Ready
	nextSign   time.Time
	nextReopen time.Time
}

// New returns an engine without neighbours.
func New(n Node, rng *rand.Rand) *Engine {
	return &Engine{node: n, table: n.Table, me: n.Self, neighbours: policy.NewNeighbours(n.Self.ID, n.Neighbours, rng), dials: liveness.NewDials()}
}

// Start loads the accusations of all members and asks for the first streams. Call it when the node has published itself.
func (e *Engine) Start(now time.Time) (all []liveness.Transition) {
	e.dirty = true
	for _, item := range e.node.Members.Items() {
		all = append(all, e.loadAccusations(item.Owner, now)...)
	}
	e.open(e.node.View(now))
	return all
}

// Updated processes a change of an owner's copy on "members", whose digest is now d. The errors are those of liveness.Table.Digest.
func (e *Engine) Updated(d *wire.Digest, a liveness.Arrival, now time.Time) ([]liveness.Transition, error) {
	e.dirty = true
	all, err := e.table.Digest(*d, a, now)
	if err != nil || !e.me.Published { // stored accusations may have been withdrawn long ago, so they wait for the first sync
		return all, err
	}
	return append(all, e.loadAccusations(d.Owner, now)...), nil
}

// SetReadOnly names the members whose accusations do not count.
func (e *Engine) SetReadOnly(owners []wire.ID, now time.Time) []liveness.Transition {
	e.dirty = true
	return e.table.SetReadOnly(owners, now)
}

func (e *Engine) loadAccusations(owner wire.ID, now time.Time) []liveness.Transition {
	var list []liveness.Accusation
	if rec := e.node.Members.GetOwned(owner, liveness.SuspectsKey); rec.Live() {
		var err error
		if list, err = liveness.UnmarshalAccusations(rec.Entry.Value); err != nil {
			e.count(CountAccusation, "malformed")
			list = nil
		}
	}
	return e.table.Accuses(owner, list, now)
}

// Tick processes the passing of time.
func (e *Engine) Tick(now time.Time) []liveness.Transition {
	if e.node.Follower {
		return nil
	}
	e.dirty = true
	e.table.SetGrace(e.node.Load.Grace())
	all := e.table.Tick(now)
	e.askForAcknowledgement(now)
	for _, s := range e.DueBeats(now) {
		e.send(s)
	}
	e.maintainStreams(now)
	e.checkPorts(now)
	e.settle(now)
	e.dials.Overdue(now)
	return all
}

// Due returns the earliest time, up to NextRound, at which Tick has work. While a dial or a suspicion is pending that time is not in
// the future, and the driver must tick about every 100 ms.
func (e *Engine) Due(now time.Time) time.Time {
	if e.dials.Running() > 0 || len(e.settling) > 0 || now.Before(e.nextSign) {
		return now
	}
	due := e.NextRound(now)
	if at := e.table.Due(); !e.node.Follower && at.Before(due) {
		due = at
	}
	for _, s := range e.streams {
		if s.mayProbePort(now) && s.portProbeAt().Before(due) {
			due = s.portProbeAt()
		}
	}
	return due
}

// Pending reports whether there has been input since the last call of Ready. Carrying out a Ready may cause more.
func (e *Engine) Pending() bool { return e.dirty }

// Ready returns the work that follows from the input since its last call.
func (e *Engine) Ready(now time.Time) Ready {
	e.deliverDials(now)
	e.sendProbes(now)
	for _, s := range e.streams { // above the rate limit, urgent data waits for the next tick or beat
		if !s.sending && (s.talk.Waits() || e.table.Urgent(s.Peer.Owner)) && s.extra.AllowN(now, 1) {
			e.send(s)
		}
	}
	if e.me.Beating() && !now.Before(e.nextSign) {
		list, changed := e.table.Suspects()
		if changed {
			e.ready.Accusations = SetAccusations(list)
		}
		if changed || e.table.MustSign(now) {
			e.ready.Sign, e.nextSign = true, now.Add(policy.AccuseEvery)
		}
	}
	ready := e.ready
	ready.Send = slices.DeleteFunc(ready.Send, (*Stream).ended)
	e.ready, e.dirty = Ready{}, len(e.results) > 0
	return ready
}

// SignFailed records that the digest that Ready asked for could not be signed.
func (e *Engine) SignFailed(now time.Time) { e.nextSign = now.Add(signRetry) }

// SetAccusations returns the change on "members" that publishes list.
func SetAccusations(list []liveness.Accusation) []gossipstate.Mutation {
	return []gossipstate.Mutation{{Key: liveness.SuspectsKey, Value: liveness.MarshalAccusations(list)}}
}

// WithdrawAccusations returns the change that withdraws this node's published accusations, or nil if there are none.
func (e *Engine) WithdrawAccusations() []gossipstate.Mutation {
	if rec := e.node.Members.GetOwned(e.me.ID, liveness.SuspectsKey); !rec.Live() || len(rec.Entry.Value) == 0 {
		return nil
	}
	return SetAccusations(nil)
}

func (e *Engine) count(name, label string) {
	e.ready.Counts, e.dirty = append(e.ready.Counts, Count{name, label}), true
}
