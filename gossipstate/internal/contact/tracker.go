package contact

// This file holds Tracker, which turns syncs and the statuses of members into the state of each topic.

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Tracker holds the states of one node. Make one with New.
type Tracker struct {
	topics      map[string]*topic
	partition   partition
	goneAtStart map[wire.ID]wire.Generation // these have written nothing since, unless their generation has changed
	hasMetPeer  bool
	results     map[string]Result

	holders, live []*Member // buffers of Update, which runs on every tick
}

type topic struct {
	state  State
	stored bool             // this process found the topic's state in the store
	behind bool             // see Memory.Behind
	synced bool             // the first sync is done, or there was nothing to fetch
	stale  bool             // the node has been cut off, refused or incomplete since its last sync
	near   map[wire.ID]bool // while stale: the holders that were cut off together with this node
	empty  map[wire.ID]bool // until synced, and while stale: the holders that have reported Empty

	source    wire.ID   // of a follower: its latest source, or zero
	hasSource bool      // source still is one
	asOf      time.Time // see Result.AsOf
}

// New returns the tracker of a process that has loaded memory and members from its store.
func New(memory Memory, members []Member) *Tracker {
	t := &Tracker{topics: map[string]*topic{}, results: map[string]Result{}, goneAtStart: map[wire.ID]wire.Generation{}}
	for _, name := range memory.Held {
		t.topic(name).stored = true
	}
	for _, name := range memory.Behind {
		t.topic(name).behind = true
	}
	t.partition.expected = map[wire.ID]bool{}
	for _, id := range memory.Lost {
		t.partition.expected[id] = true
	}
	for _, m := range members {
		switch {
		case m.gone() && !t.partition.expected[m.ID]:
			t.goneAtStart[m.ID] = m.Generation
		case !m.Unproven:
			t.partition.expected[m.ID] = true
		}
	}
	return t
}

func (t *Tracker) topic(name string) *topic {
	if t.topics[name] == nil {
		t.topics[name] = &topic{empty: map[wire.ID]bool{}}
	}
	return t.topics[name]
}

// Synced records that this node has received all that peer has of a topic. theirs is the peer's state when the sync
// began. For each sync, call it for wire.Members first.
func (t *Tracker) Synced(name string, peer wire.ID, theirs State, began time.Time) {
	if !t.hasMetPeer && theirs != Empty { // a node that took itself for a network of one has found another
		for _, tp := range t.topics {
			tp.synced = false
		}
	}
	t.hasMetPeer = true
	tp := t.topic(name)
	tp.noteSource(peer, theirs, began)
	if name == wire.Members {
		t.partition.synced(peer, theirs, !tp.synced)
	}
	if theirs == Empty { // it vouches only for its own keys
		if len(tp.empty) < liveness.MaxMembers {
			tp.empty[peer] = true
		}
		return
	}
	tp.synced = true
	if theirs != CutOff || !tp.near[peer] {
		tp.stale = false
	}
}

// Update decides the state of each of v.Topics, and forgets all other topics. The next call overwrites the map.
func (t *Tracker) Update(v View) map[string]Result {
	silent := t.partition.update(&v, t.topic(wire.Members).state)
	for _, name := range v.Topics {
		last := t.findHolders(&v, name)
		r := t.decide(&v, name, silent)
		if r.State == Current && slices.Contains(v.Unreviewed, name) {
			r.State = Syncing
		}
		r.Last = last
		t.topic(name).state, t.results[name] = r.State, r
	}
	if len(t.topics) > len(v.Topics) {
		maps.DeleteFunc(t.topics, func(name string, _ *topic) bool { return !slices.Contains(v.Topics, name) })
		maps.DeleteFunc(t.results, func(name string, _ Result) bool { return t.topics[name] == nil })
	}
	return t.results
}

// findHolders sets t.holders and t.live for a topic, and returns the latest proof of life of any holder.
func (t *Tracker) findHolders(v *View, name string) (last time.Time) {
	t.holders, t.live = t.holders[:0], t.live[:0]
	for i := range v.Members {
		m := &v.Members[i]
		if !v.Holds(m.ID, name) {
			continue
		}
		t.holders = append(t.holders, m)
		if m.Status == liveness.Alive {
			t.live = append(t.live, m)
		}
		if m.Heard.After(last) {
			last = m.Heard
		}
	}
	return last
}

func (t *Tracker) decide(v *View, name string, silent []wire.ID) Result {
	tp, live := t.topic(name), t.live
	if !v.Admitted {
		tp.stale, tp.near, tp.hasSource = true, nil, false
		if tp.synced {
			clear(tp.empty)
		}
		if v.Undecided {
			return tp.wait(nil, nil)
		}
		return Result{State: NotAdmitted}
	}
	incomplete := slices.Contains(v.Incomplete, name)
	if incomplete && len(tp.empty) > 0 {
		tp.synced = true // a better source would not help, and every holder may be as full
	}
	if !tp.synced {
		awaited := t.awaited(tp)
		if len(awaited) > 0 || !t.knowsHolders(v, name) {
			return tp.wait(awaited, live)
		}
		tp.synced = true
	}
	tp.behind = incomplete
	if !tp.stale || incomplete {
		clear(tp.empty)
	}
	switch unreachable := v.Unreachable[name]; {
	case v.Follower:
		r := t.follow(tp, live)
		if incomplete && r.State == Current {
			r.State, r.Incomplete = Syncing, true
		}
		return r
	case len(silent) > 0:
		return tp.cutOff(silent, live)
	case 2*len(unreachable) > len(live):
		return tp.cutOff(unreachable, live)
	case incomplete:
		tp.stale, tp.near = true, nil // the node remembers only a part of what it refuses, so it needs a sync afterwards
		return Result{State: CutOff, Incomplete: true}
	case tp.stale && slices.ContainsFunc(live, func(m *Member) bool { return !tp.empty[m.ID] }):
		if !slices.ContainsFunc(live, func(m *Member) bool { return !tp.near[m.ID] && !tp.empty[m.ID] }) {
			tp.near = nil // no holder has returned, so any sync will do
		}
		return Result{State: CutOff, Fetch: idsOf(live)}
	}
	tp.stale, tp.near = false, nil
	return Result{State: Current}
}

// cutOff returns the result for a topic whose changes may not arrive, because of the missing members.
func (tp *topic) cutOff(missing []wire.ID, live []*Member) Result {
	near := map[wire.ID]bool{}
	for _, m := range live {
		near[m.ID] = tp.state != CutOff || tp.near[m.ID]
	}
	for _, id := range missing {
		delete(near, id)
	}
	tp.stale, tp.near = true, near
	clear(tp.empty)
	return Result{State: CutOff, Missing: missing}
}

// knowsHolders reports whether the members that this node knows include all holders of a topic.
func (t *Tracker) knowsHolders(v *View, name string) bool {
	if name == wire.Members {
		return t.hasMetPeer || !v.ExpectsPeers
	}
	return t.topic(wire.Members).synced
}

// awaited returns the holders that may have state which this node lacks.
func (t *Tracker) awaited(tp *topic) []*Member {
	return slices.DeleteFunc(slices.Clone(t.holders), func(m *Member) bool {
		if tp.empty[m.ID] {
			return true
		}
		stoppedFirst := m.gone() && t.goneAtStart[m.ID] == m.Generation
		return stoppedFirst && tp.stored && !tp.behind
	})
}

// wait returns the result for a topic that is not synced.
func (tp *topic) wait(awaited, live []*Member) Result {
	r := Result{State: Empty, Fetch: idsOf(live)} // also from an Empty holder, which may have synced since
	if tp.stored {
		r.State = Syncing
	}
	for _, m := range awaited {
		r.Missing = append(r.Missing, m.ID)
		if tp.stored && m.gone() {
			tp.behind = true
		}
	}
	return r
}

func idsOf(members []*Member) (ids []wire.ID) {
	for _, m := range members {
		ids = append(ids, m.ID)
	}
	return ids
}

// Report returns the state of a topic as this node reports it to peers. Empty takes precedence over NotAdmitted.
func (t *Tracker) Report(name string) State {
	if tp := t.topics[name]; tp != nil && (tp.stored || tp.synced) {
		return tp.state
	}
	return Empty
}

// Memory returns what to store after an Update.
func (t *Tracker) Memory() Memory {
	m := Memory{Lost: t.partition.dead}
	for name, tp := range t.topics {
		if t.Report(name) != Empty {
			m.Held = append(m.Held, name)
		}
		if tp.behind {
			m.Behind = append(m.Behind, name)
		}
	}
	slices.Sort(m.Held)
	slices.Sort(m.Behind)
	return m
}
