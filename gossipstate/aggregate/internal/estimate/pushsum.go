// This file holds the push-sum state machine.

package estimate

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
)

const (
	// RoundInterval is the time between two calls of PushSum.Tick.
	RoundInterval = 250 * time.Millisecond
	// EpochRounds is the length of an epoch, after which the averaging starts again from the present values.
	EpochRounds = 60

	// minRounds is how many rounds a node must have taken part in to report an epoch, and how many remain when the last value enters.
	// TestPushSumAccuracy measures the error that this leaves.
	minRounds = 40
	// maxLag is the largest difference of rounds at which two nodes still exchange mass.
	maxLag = EpochRounds - minRounds
)

// Estimate is the result of one epoch for one name.
type Estimate struct {
	Mean, Min, Max float64
	At             time.Time // when the epoch ended on this node
	Alone          bool      // no peer sent a share of this name, so the estimate is this node's own value
}

// PushSum is one node's state in the push-sum protocol of Kempe, Dobra and Gehrke ("Gossip-Based Computation of Aggregate Information",
// 2003), restarted in epochs. A reporter adds its value with weight 1. In every round each node sends half of its sum and weight to a
// peer. The totals are conserved, so every node's sum divided by its weight converges to the mean. Mass that is lost with a message or
// a node biases only the epoch in which that happens.
//
// The zero value is a node that has just started.
type PushSum struct {
	round     uint64 // the epoch is round / EpochRounds
	ticks     int    // rounds that this node has run in the epoch
	masses    map[string]*mass
	estimates map[string]Estimate
}

// mass is what a node holds of one name in the present epoch.
type mass struct {
	Share
	entered  bool // it includes this node's value
	received bool // it includes a share from a peer
}

// Tick starts the next round and returns the message for one random peer. If the message cannot be sent, pass it to Return. values are
// this node's present values; each enters an epoch once, and only in its first third.
func (p *PushSum) Tick(now time.Time, values []aggregate.Gauge) Message {
	if p.round++; p.round%EpochRounds == 0 {
		p.restart(now)
	}
	p.ticks++
	for _, g := range values {
		if m := p.masses[g.Name]; p.round%EpochRounds > EpochRounds-minRounds || m != nil && m.entered {
			continue
		}
		if m := p.add(Share{g.Name, g.Value, 1, g.Value, g.Value}); m != nil {
			m.entered = true
		}
	}
	out := Message{Round: p.round, Shares: make([]Share, 0, len(p.masses))}
	for _, name := range slices.Sorted(maps.Keys(p.masses)) {
		if m := p.masses[name]; m.Weight/2 > 0 { // a peer may have sent a weight that underflows
			m.Sum, m.Weight = m.Sum/2, m.Weight/2
			out.Shares = append(out.Shares, m.Share)
		}
	}
	return out
}

// Receive adds a valid message from a peer. If the peer is in a later epoch or far ahead, this node ends its epoch and continues at the
// peer's round. If it is in an earlier epoch or far behind, the message is ignored.
//
// Receive returns ErrMalformed for a round above now in Unix microseconds. That bound rises much faster than rounds do, so no peer can
// exhaust the round numbers.
func (p *PushSum) Receive(now time.Time, m Message) error {
	if m.Round > uint64(max(0, now.UnixMicro())) {
		return fmt.Errorf("%w: round %d is too high", ErrMalformed, m.Round)
	}
	if ahead(m.Round, p.round) {
		p.restart(now)
		p.round = m.Round
	}
	p.merge(m, true)
	return nil
}

// Return takes back a message of Tick that certainly was not sent.
func (p *PushSum) Return(m Message) { p.merge(m, false) }

// Estimate returns the result of the last epoch that this node completed, and false if that has none for name.
func (p *PushSum) Estimate(name string) (Estimate, bool) {
	e, ok := p.estimates[name]
	return e, ok
}

// ahead reports whether round a is too far after round b for their masses to be mixed.
func ahead(a, b uint64) bool { return a/EpochRounds > b/EpochRounds || a > b+maxLag }

func (p *PushSum) merge(m Message, received bool) {
	if ahead(p.round, m.Round) {
		return
	}
	for _, s := range m.Shares {
		if held := p.add(s); held != nil && received {
			held.received = true
		}
	}
}

// add adds s to the mass of its name and returns that mass, or nil if the epoch has no room for another name.
func (p *PushSum) add(s Share) *mass {
	m := p.masses[s.Name]
	switch {
	case m != nil:
		m.Sum, m.Weight, m.Min, m.Max = m.Sum+s.Sum, m.Weight+s.Weight, min(m.Min, s.Min), max(m.Max, s.Max)
	case len(p.masses) < MaxEstimated:
		if p.masses == nil {
			p.masses = map[string]*mass{}
		}
		m = &mass{Share: s}
		p.masses[s.Name] = m
	}
	return m
}

// restart ends the epoch, and reports it if this node has taken part for long enough.
func (p *PushSum) restart(now time.Time) {
	if p.ticks >= minRounds {
		p.estimates = make(map[string]Estimate, len(p.masses))
		for name, m := range p.masses {
			p.estimates[name] = Estimate{Mean: min(max(m.Sum/m.Weight, m.Min), m.Max), Min: m.Min, Max: m.Max, At: now, Alone: !m.received}
		}
	}
	p.ticks = 0
	clear(p.masses)
}
