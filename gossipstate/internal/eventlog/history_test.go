package eventlog

// This file checks random histories against vector clocks. The model replaces replication by copies of whole commits, which is what
// the state guarantees, and runs the real Writer, Logs, Frontier and Sequencer on them.

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

const (
	modelNodes     = 5
	modelRetention = 2 * time.Minute
)

// vectorClock counts, for each author, the events that precede or are a given event.
type vectorClock [modelNodes]int

func (v *vectorClock) join(other vectorClock) {
	for i := range v {
		v[i] = max(v[i], other[i])
	}
}

// sentEvent is what the model knows of an event.
type sentEvent struct {
	ID
	Message
	node, number int          // the author's index; counts its events from 1, also across lost stores
	clock        vectorClock  // through causal events and the order of each author
	after        []*sentEvent // the causal events that its author had delivered and still held
	lost         bool         // its author lost its store and did not recover it before sending again
}

func (e *sentEvent) follows(other *sentEvent) bool { return e.clock[other.node] >= other.number }

// snapshot is one author's keys as of one commit.
type snapshot struct {
	version int
	entries map[string]gossipstate.Mutation
}

func (s snapshot) values() (all []Value) {
	for _, key := range slices.Sorted(maps.Keys(s.entries)) {
		all = append(all, Value{key, s.entries[key].Value})
	}
	return all
}

type modelNode struct {
	index      int
	generation gossipstate.Generation
	copies     [modelNodes]snapshot
	sent       []*sentEvent
	clock      vectorClock

	// These are lost at a restart.
	writer    *Writer
	logs      *Logs
	own       *Sequencer
	frontier  Frontier
	delivered []*sentEvent // causal events
}

// modelSubscriber reads at its own pace, and sometimes resumes from its acknowledged positions, on any node.
type modelSubscriber struct {
	node    *modelNode
	reader  *Sequencer
	cursor  Cursor
	got     map[*sentEvent]bool
	noticed map[*sentEvent]bool // inside a gap, or named as missing
	inGap   map[*sentEvent]bool
}

type faults struct{ delays, forgetting, lostStores bool }

type history struct {
	*testing.T
	faults
	rand        *rand.Rand
	now         time.Time
	versions    int
	nodes       [modelNodes]*modelNode
	subscribers []*modelSubscriber
	events      map[ID]*sentEvent
	counts      map[string]int
}

func newHistory(t *testing.T, seed uint64, f faults, counts map[string]int) *history {
	h := &history{T: t, faults: f, rand: rand.New(rand.NewPCG(seed, 0)), now: epoch, events: map[ID]*sentEvent{}, counts: counts}
	for i := range h.nodes {
		h.nodes[i] = &modelNode{index: i}
		h.restart(h.nodes[i])
		s := &modelSubscriber{got: map[*sentEvent]bool{}, noticed: map[*sentEvent]bool{}, inGap: map[*sentEvent]bool{}}
		s.resume(h.nodes[i])
		h.subscribers = append(h.subscribers, s)
	}
	return h
}

func (s *modelSubscriber) resume(n *modelNode) { s.node, s.reader = n, NewSequencer(n.logs, s.cursor) }

func (h *history) restart(n *modelNode) {
	n.generation++
	n.writer, n.logs, n.frontier, n.delivered = NewWriter(modelRetention), NewLogs(), Frontier{}, nil
	for owner, s := range n.copies {
		n.logs.Update(author(owner), s.values(), h.now)
	}
	n.own = NewSequencer(n.logs, n.logs.Oldest())
	for _, s := range h.subscribers {
		if s.node == n {
			s.resume(n)
		}
	}
}

// hold replaces a node's copy of one owner.
func (h *history) hold(n *modelNode, owner int, s snapshot) {
	n.copies[owner] = s
	require.Zero(h, n.logs.Update(author(owner), s.values(), h.now), "malformed values")
	n.frontier.Trim(n.logs)
	h.deliverToNode(n)
}

func (h *history) deliverToNode(n *modelNode) {
	deliveries, _ := n.own.Next(h.now, 1<<30)
	for _, d := range deliveries {
		h.note(n, d)
	}
}

func (h *history) note(n *modelNode, d Delivery) {
	n.frontier.Add(d)
	if e := h.events[d.At]; d.Event != nil && e.Order == Causal {
		n.delivered = append(n.delivered, e)
		n.clock.join(e.clock)
	}
}

// commit changes a node's own keys.
func (h *history) commit(n *modelNode, change func(map[string]gossipstate.Mutation)) {
	entries := map[string]gossipstate.Mutation{}
	maps.Copy(entries, n.copies[n.index].entries)
	change(entries)
	h.versions++
	h.hold(n, n.index, snapshot{h.versions, entries})
}

func (h *history) send(n *modelNode) {
	h.deliverToNode(n)
	messages := make([]Message, 1+h.rand.IntN(2))
	for i := range messages {
		size := h.rand.IntN(600)
		messages[i] = Message{Name: "m", Order: Order(min(h.rand.IntN(4), 1)), Payload: fmt.Appendf(make([]byte, size), "%d", h.rand.Uint64())}
	}
	self := author(n.index)
	c := n.writer.Append(n.copies[n.index].values(), n.generation, messages, n.frontier.Causes(self, n.logs), h.now)
	n.writer.Committed(c)
	for i, p := range c.Positions {
		n.clock[n.index] = len(n.sent) + 1
		e := &sentEvent{ID: ID{self, p}, Message: messages[i], node: n.index, number: len(n.sent) + 1, clock: n.clock}
		for _, cause := range n.delivered {
			if e.Order == Causal && n.logs.authors[cause.Author].holds(cause.Position) {
				e.after = append(e.after, cause)
			}
		}
		require.Nil(h, h.events[e.ID], "an ID was used twice")
		h.events[e.ID], n.sent = e, append(n.sent, e)
	}
	h.commit(n, func(entries map[string]gossipstate.Mutation) { apply(entries, c) })
}

func (h *history) sync(to, from *modelNode, owner int) {
	if owner != to.index && to.copies[owner].version < from.copies[owner].version {
		h.hold(to, owner, from.copies[owner])
	}
}

func (h *history) syncAll() {
	for _, to := range h.nodes {
		for _, from := range h.nodes {
			h.sync(to, from, from.index)
		}
	}
}

// loseStore restarts n with the copy that a peer has of it, or with nothing. In the second case the copy may be merged after a send.
func (h *history) loseStore(n, peer *modelNode) {
	recovered, early := peer.copies[n.index], h.rand.IntN(2) == 0
	n.copies = [modelNodes]snapshot{}
	if early {
		n.copies[n.index] = recovered
	}
	h.restart(n)
	for _, e := range n.sent {
		e.lost = e.lost || n.logs.Last(e.Author).before(e.Position)
	}
	h.commit(n, func(map[string]gossipstate.Mutation) {})
	if !early && h.rand.IntN(2) == 0 {
		h.send(n)
		h.read(h.subscribers[n.index], 100)
		h.commit(n, func(entries map[string]gossipstate.Mutation) {
			newer := maps.Clone(entries)
			maps.Copy(entries, recovered.entries)
			maps.Copy(entries, newer)
		})
	}
}

func (h *history) wait(d time.Duration) {
	h.now = h.now.Add(d)
	expired := func(_ string, m gossipstate.Mutation) bool {
		return m.Expires != 0 && int64(m.Expires) <= h.now.UnixMilli()
	}
	for _, n := range h.nodes {
		h.commit(n, func(entries map[string]gossipstate.Mutation) { maps.DeleteFunc(entries, expired) })
	}
}

// read checks the next deliveries of a subscriber.
func (h *history) read(s *modelSubscriber, limit int) {
	deliveries, retry := s.reader.Next(h.now, limit)
	if len(deliveries) == 0 && !retry.IsZero() {
		h.counts["waits"]++
	}
	for _, d := range deliveries {
		h.note(s.node, d)
		from := s.cursor.Position(d.At.Author)
		if d.Event == nil {
			h.checkGap(s, from, d)
		} else {
			require.True(h, from.before(d.At.Position), "%v was delivered twice or late", d.At)
			h.checkEvent(s, d.Event)
		}
		s.cursor = s.cursor.Advance(d.At)
	}
}

func (h *history) checkGap(s *modelSubscriber, from Position, d Delivery) {
	h.counts["gaps"]++
	var covered uint64
	for _, e := range h.nodes[d.At.Author[0]-1].sent {
		if from.before(e.Position) && !d.At.before(e.Position) && (d.Gap == Gap{} || d.Gap.From <= e.Seq && e.Seq <= d.Gap.To) {
			s.inGap[e], s.noticed[e] = true, true
			covered++
		}
	}
	if d.Gap != (Gap{}) && !h.lostStores {
		require.Equal(h, d.Gap.To-d.Gap.From+1, covered, "the gap %v is not exact", d.Gap)
	}
}

func (h *history) checkEvent(s *modelSubscriber, got *Event) {
	h.counts["events"]++
	e := h.events[got.ID]
	require.Equal(h, e.Message, got.Message)
	for _, id := range got.Missing {
		h.counts["missing"]++
		s.noticed[h.events[id]] = true
	}
	for _, earlier := range h.nodes[e.node].sent[:e.number-1] {
		if !s.got[earlier] && !s.inGap[earlier] && !earlier.lost {
			h.Fatalf("%v was delivered without a notice of its predecessor %v", e.ID, earlier.ID)
		}
	}
	for _, cause := range e.after {
		if !s.got[cause] && !h.excused(s, cause, e) {
			h.Fatalf("%v was delivered before its cause %v without a notice", e.ID, cause.ID)
		}
	}
	s.got[e] = true
}

// excused reports whether the subscriber has had a notice about cause, or about an event between cause and effect. An
// event that its author has lost may be unknown to all other nodes, so there can be no notice about it.
func (h *history) excused(s *modelSubscriber, cause, effect *sentEvent) bool {
	for _, e := range h.events {
		if (s.noticed[e] || e.lost && !s.got[e]) && e.follows(cause) && effect.follows(e) {
			return true
		}
	}
	return false
}

func (h *history) step() {
	n, peer, s := h.nodes[h.rand.IntN(modelNodes)], h.nodes[h.rand.IntN(modelNodes)], h.subscribers[h.rand.IntN(modelNodes)]
	switch dice := h.rand.IntN(200); {
	case dice < 30:
		h.send(n)
	case dice < 100:
		h.sync(n, peer, peer.index)
	case dice < 140:
		h.sync(n, peer, h.rand.IntN(modelNodes))
	case dice < 185:
		h.read(s, 1+h.rand.IntN(20))
	case dice < 187:
		s.resume(n)
	case dice < 189:
		h.restart(n)
	case dice < 196 && h.delays:
		h.wait(time.Duration(h.rand.Int64N(int64(modelRetention / 2))))
	case dice < 199 && h.forgetting && n != peer:
		h.hold(n, peer.index, snapshot{})
	case dice == 199 && h.lostStores && n != peer:
		h.loseStore(n, peer)
	}
}

// finish repairs all copies, and checks that every event was then delivered or inside a gap.
func (h *history) finish() {
	h.syncAll()
	h.now = h.now.Add(CauseTimeout)
	for _, s := range h.subscribers {
		h.read(s, 1<<30)
		for _, e := range h.events {
			if !s.got[e] && !s.inGap[e] && !e.lost {
				h.Fatalf("%v was neither delivered nor reported", e.ID)
			}
		}
	}
}

func TestHistories(t *testing.T) {
	seeds := uint64(60)
	if testing.Short() {
		seeds = 10
	}
	for name, f := range map[string]faults{
		"reordering and restarts": {},
		"expiry":                  {delays: true},
		"forgetting":              {delays: true, forgetting: true},
		"lost stores":             {delays: true, forgetting: true, lostStores: true},
	} {
		t.Run(name, func(t *testing.T) {
			counts := map[string]int{}
			for seed := range seeds {
				t.Run(fmt.Sprint(seed), func(t *testing.T) {
					h := newHistory(t, seed, f, counts)
					for range 500 {
						h.step()
					}
					h.finish()
				})
			}
			t.Log(counts)
			require.Positive(t, counts["waits"], "no event had to wait for a cause")
			require.Equal(t, f.delays, counts["gaps"] > 0, "gaps")
			require.Equal(t, f.delays, counts["missing"] > 0, "missing causes")
		})
	}
}
