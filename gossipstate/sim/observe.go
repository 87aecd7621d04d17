// This file holds the counters and the methods that inspect a simulation.

package sim

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Counters count what one node has done since the start of the run, across restarts. Byte counts are of bytes sent, in the wire encoding.
type Counters struct {
	Rumors, RumorBytes    uint64
	Pushes, PushBytes     uint64 // frames
	Syncs                 uint64 // sessions started, including pulls and departures
	SyncFrames, SyncBytes uint64
	Beats, BeatBytes      uint64 // beat frames and their bytes
	BeatsForged           uint64 // failed verification; an unknown chain may have the same anchor name as a known one

	Accusations uint64 // accusation lists published
	Refutations uint64 // digests signed because a quorum accused it
	Probes      uint64 // sent to neighbours
	Dials       uint64 // of silent members

	SyncsEqual, SyncsRepaired, SyncsFailed uint64 // outcomes of the syncs that this node started
	SyncsRefused                           uint64 // inbound sessions refused
	Pulls                                  uint64

	Applied                       [paths]uint64 // by rumor or push, sync, beat
	Stale, Gaps, Mismatches, Full uint64
	OwnerUnknown, OverRate        uint64
	OwnNewer                      uint64 // digests of its own identity that this process did not sign
	Diverged                      uint64 // digests refused because their owner had lost writes
	Merges                        uint64 // lost states of its own that it merged
	Forgotten                     uint64 // updates refused because their owner was forgotten
}

// The indexes of Counters.Applied.
const (
	byRumor = iota
	bySync
	byBeat
	paths
)

// counterOf returns the counter that corresponds to one of a replica, or nil.
func (c *Counters) counterOf(name, label string) *uint64 {
	switch name + "/" + label {
	case "applied/rumor":
		return &c.Applied[byRumor]
	case "applied/sync":
		return &c.Applied[bySync]
	case "applied/beat":
		return &c.Applied[byBeat]
	case "accusation/published":
		return &c.Accusations
	case "accusation/refuted":
		return &c.Refutations
	case "dropped/stale":
		return &c.Stale
	case "dropped/gap":
		return &c.Gaps
	case "dropped/mixed_parts", "dropped/root_mismatch":
		return &c.Mismatches
	case "dropped/replica_full":
		return &c.Full
	case "dropped/owner_unknown":
		return &c.OwnerUnknown
	case "dropped/over_rate":
		return &c.OverRate
	case "dropped/own_newer":
		return &c.OwnNewer
	case "dropped/diverged":
		return &c.Diverged
	case "dropped/quarantined", "dropped/forgotten":
		return &c.Forgotten
	}
	return nil
}

// Bytes returns the total number of bytes sent.
func (c *Counters) Bytes() uint64 { return c.RumorBytes + c.PushBytes + c.SyncBytes + c.BeatBytes }

// Total returns the sum of the counters of all nodes.
func (s *Sim) Total() Counters {
	var t Counters
	for _, n := range s.nodes {
		c := &n.Counters
		t.Rumors, t.RumorBytes = t.Rumors+c.Rumors, t.RumorBytes+c.RumorBytes
		t.Pushes, t.PushBytes = t.Pushes+c.Pushes, t.PushBytes+c.PushBytes
		t.Syncs, t.SyncFrames, t.SyncBytes = t.Syncs+c.Syncs, t.SyncFrames+c.SyncFrames, t.SyncBytes+c.SyncBytes
		t.Beats, t.BeatBytes, t.BeatsForged = t.Beats+c.Beats, t.BeatBytes+c.BeatBytes, t.BeatsForged+c.BeatsForged
		t.Accusations, t.Refutations = t.Accusations+c.Accusations, t.Refutations+c.Refutations
		t.Probes, t.Dials = t.Probes+c.Probes, t.Dials+c.Dials
		t.SyncsEqual, t.SyncsRepaired = t.SyncsEqual+c.SyncsEqual, t.SyncsRepaired+c.SyncsRepaired
		t.SyncsFailed += c.SyncsFailed
		t.SyncsRefused, t.Pulls = t.SyncsRefused+c.SyncsRefused, t.Pulls+c.Pulls
		for i := range t.Applied {
			t.Applied[i] += c.Applied[i]
		}
		t.Stale, t.Gaps, t.Mismatches, t.Full = t.Stale+c.Stale, t.Gaps+c.Gaps, t.Mismatches+c.Mismatches, t.Full+c.Full
		t.Forgotten, t.Diverged, t.Merges = t.Forgotten+c.Forgotten, t.Diverged+c.Diverged, t.Merges+c.Merges
		t.OwnerUnknown, t.OverRate, t.OwnNewer = t.OwnerUnknown+c.OwnerUnknown, t.OverRate+c.OverRate, t.OwnNewer+c.OwnNewer
	}
	return t
}

// spreadReport describes how rumors, published or pushed, have spread since resetSpread.
type spreadReport struct {
	Published uint64
	First     uint64        // first arrivals of a rumor at a node
	Redundant uint64        // arrivals of a rumor that the node had already seen
	Hops      uint64        // total over all first arrivals
	MaxHops   int           // maximum over all first arrivals
	Slowest   time.Duration // longest time from publication to a first arrival
}

func (sp *spreadReport) count(hops int, took time.Duration) {
	sp.First++
	sp.Hops += uint64(hops)
	sp.MaxHops = max(sp.MaxHops, hops)
	sp.Slowest = max(sp.Slowest, took)
}

// sighting is a change of a member's status, as observed by one node.
type sighting struct {
	At         time.Duration
	By, Member int // indexes of the observing node and of the member
	From, To   liveness.Status
	Generation wire.Generation // of the member, as By knew it
}

// maxSeen bounds the status changes kept between two calls of transitions. Further ones are dropped.
const maxSeen = 1 << 22

// Up reports whether the node has a process, which may be frozen.
func (s *Sim) Up(node int) bool { return s.nodes[node].proc != nil }

// View is one row of a node's member table.
type View struct {
	Node int // the member
	liveness.Member
}

// Members returns a node's member table, sorted by node, or nil if it is down.
func (s *Sim) Members(node int) []View {
	p := s.nodes[node].proc
	if p == nil {
		return nil
	}
	var views []View
	for _, m := range p.Live.Members(s.now()) {
		views = append(views, View{s.byID[m.Owner].index, m})
	}
	slices.SortFunc(views, func(a, b View) int { return a.Node - b.Node })
	return views
}

// Count returns how many members have the given status in the node's table, including itself. It returns 0 if the node is down.
func (s *Sim) Count(node int, status liveness.Status) int {
	if p := s.nodes[node].proc; p != nil {
		return p.Live.Count(status)
	}
	return 0
}

// Get returns the value that the node reads for key on Main: from the merged view for a shared key, and from the namespace of owner
// otherwise. ok is false if there is no value or the node is down.
func (s *Sim) Get(node int, key string, owner int) (value string, ok bool) {
	p := s.nodes[node].proc
	if p == nil {
		return "", false
	}
	state := p.topic[mainTopic].State
	rec := state.Get(key)
	if !gossipstate.Shared(mainTopicName, key) {
		rec = state.GetOwned(s.nodes[owner].id, key)
	}
	if !state.Visible(rec).Live() {
		return "", false
	}
	return string(rec.Entry.Value), true
}

// State returns the node's replica of Main, or nil if the node is down. The caller must not modify it.
func (s *Sim) State(node int) *gossipstate.State {
	if p := s.nodes[node].proc; p != nil {
		return p.topic[mainTopic].State
	}
	return nil
}

// Converged reports whether at least one node is running, all running members have published themselves, and all running nodes hold the
// same state.
func (s *Sim) Converged() bool {
	var first *process
	for _, n := range s.nodes {
		p := n.proc
		switch {
		case p == nil:
		case !p.Me.Published && !n.follows:
			return false
		case first == nil:
			first = p
		default:
			for i, t := range p.topic {
				if t.sum != first.topic[i].sum {
					return false
				}
			}
		}
	}
	return first != nil
}
