package ring

// This file runs a model store through concurrent joins and leaves. Every node learns of every other node's entry after a delay of its
// own, may skip versions, and copies one partition at a time from a single source.

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

var modelSeeds = flag.Uint64("seeds", 24, "number of seeds for the model store")

const (
	modelNodes      = 5
	modelPartitions = 12
	modelSteps      = 15_000
)

type modelNode struct {
	id    gossipstate.ID
	log   []Entry         // all versions of its entry; the zero Entry is a deleted one
	seen  [modelNodes]int // the version that it holds of each node
	table *Table          // of seen

	writes  [modelPartitions]map[int]bool // the writes that it stores
	holds   [modelPartitions]bool         // it has copied the partition and not lost it
	watched *Table                        // of its last Change
	todo    []Partition                   // gained and not yet copied
	sources *Table                        // names the sources of todo
}

func (n *modelNode) entry() Entry { return n.log[len(n.log)-1] }

// omission is a safeguard that a model leaves out, to show that the safeguard is needed and that the model notices a lost write.
type omission string

const (
	noDrain   omission = "a leaving member deletes its entry without draining"
	noEpoch   omission = "all memberships of a node have the same epoch"
	noRefusal omission = "a source answers for a partition that it has lost"
)

type model struct {
	omit          omission
	err           error // the first read that missed a write
	rng           *rand.Rand
	r             int
	nodes         [modelNodes]*modelNode
	written       [modelPartitions]int
	joins, leaves int // completed
}

func (m *model) options() Options {
	return Options{Weight: 1 + m.rng.IntN(2), Zone: []string{"a", "b"}[m.rng.IntN(2)], Handoff: true}
}

func (m *model) epoch() uint64 {
	if m.omit == noEpoch {
		return 1
	}
	return m.rng.Uint64()
}

func newModel(seed uint64, omit omission) *model {
	m := &model{omit: omit, rng: rand.New(rand.NewPCG(seed, 0)), r: 1 + int(seed%3)}
	for i := range m.nodes {
		n := &modelNode{id: gossipstate.ID{byte(i), byte(seed), byte(seed >> 8)}, log: []Entry{{}}}
		for p := range n.writes {
			n.writes[p] = map[int]bool{}
		}
		m.nodes[i] = n
	}
	m.nodes[0].log[0] = Entry{Options: m.options(), State: Active, Settled: true, Epoch: 1} // it never leaves
	for _, n := range m.nodes {
		m.learn(n, 0, 0)
	}
	for first := m.nodes[0]; first.watched == nil || len(first.todo) > 0; {
		m.work(first)
	}
	return m
}

func (m *model) learn(n *modelNode, owner, version int) {
	n.seen[owner] = version
	var members []Member
	for i, other := range m.nodes {
		if e := other.log[n.seen[i]]; e.State != 0 {
			members = append(members, Member{ID: other.id, Entry: e})
		}
	}
	n.table = NewTable("r", members)
}

func (m *model) publish(n *modelNode, e Entry) {
	if e != n.entry() {
		n.log = append(n.log, e)
		m.learn(n, int(n.id[0]), len(n.log)-1)
	}
}

// advance takes the step of n's handoff that is due. With churn, n may also join or begin to leave.
func (m *model) advance(n *modelNode, churn bool) {
	seenByAll := !slices.ContainsFunc(m.nodes[:], func(other *modelNode) bool {
		return slices.ContainsFunc(n.log[other.seen[n.id[0]]:], func(e Entry) bool { return e.State != n.entry().State })
	})
	switch e := n.entry(); {
	case e.State == 0:
		if churn {
			m.publish(n, NewEntry(m.options(), m.epoch()))
		}
	case e.State == Drained && seenByAll:
		m.leaves++
		m.publish(n, Entry{})
	case !e.Settled:
		e.Settled = seenByAll
		m.publish(n, e)
	case e.State == Leaving && len(n.table.Awaited(n.id)) == 0:
		if e = e.Enter(Drained); m.omit == noDrain {
			e = Entry{}
		}
		m.publish(n, e)
	case e.State == Active && churn && n != m.nodes[0]:
		m.publish(n, e.Enter(Leaving))
	}
}

// work takes one step of n's application: it copies a partition, reports that it is ready, or takes the next change.
func (m *model) work(n *modelNode) {
	switch {
	case len(n.todo) > 0:
		p := n.todo[0]
		if sources := n.sources.Sources(n.id, n.todo[:1], m.r); len(sources) > 0 {
			source := m.nodes[sources[m.rng.IntN(len(sources))].ID[0]]
			if !source.holds[p] && m.omit != noRefusal {
				n.sources = n.table
				return
			}
			for w := range source.writes[p] {
				n.writes[p][w] = true
			}
		}
		n.holds[p], n.todo = true, n.todo[1:]
	case n.watched != nil && m.rng.IntN(2) == 0:
		if e, err := n.table.Ready(n.watched, n.id); err == nil {
			if e.State != n.entry().State {
				m.joins++
			}
			m.publish(n, e)
		}
	case n.watched != n.table:
		c := n.table.changeSince(n.watched, n.id, m.r, modelPartitions)
		for _, p := range c.Lost {
			clear(n.writes[p])
			n.holds[p] = false
		}
		n.watched, n.sources, n.todo = n.table, n.table, c.Gained
	}
}

// access writes to a partition through n, and checks that every member that n would read from has all writes.
func (m *model) access(n *modelNode, p Partition) {
	placed := n.table.Place(p, m.r)
	m.written[p]++
	for _, id := range placed.Writers {
		m.nodes[id[0]].writes[p][m.written[p]] = true
	}
	if len(placed.Serving) == 0 {
		m.err = fmt.Errorf("node %d finds no member that serves partition %d", n.id[0], p)
	}
	for _, id := range placed.Serving {
		if have := len(m.nodes[id[0]].writes[p]); have != m.written[p] {
			m.err = fmt.Errorf("node %d reads partition %d from node %d, which has %d of %d writes", n.id[0], p, id[0], have, m.written[p])
		}
	}
}

func (m *model) run(steps int, churn bool) {
	for ; steps > 0 && m.err == nil; steps-- {
		n := m.nodes[m.rng.IntN(modelNodes)]
		switch dice := m.rng.IntN(20); {
		case dice < 6:
			owner := m.rng.IntN(modelNodes)
			if behind := len(m.nodes[owner].log) - 1 - n.seen[owner]; behind > 0 {
				m.learn(n, owner, n.seen[owner]+1+m.rng.IntN(behind))
			}
		case dice < 9:
			m.advance(n, churn && m.rng.IntN(6) == 0)
		case dice < 16:
			m.work(n)
		default:
			m.access(n, Partition(m.rng.IntN(modelPartitions)))
		}
	}
}

func TestAModelStoreLosesNoWriteUnderConcurrentJoinsAndLeaves(t *testing.T) {
	joins, leaves := 0, 0
	for seed := range *modelSeeds {
		m := newModel(seed, "")
		m.run(modelSteps, true)
		for round := 0; m.err == nil && slices.ContainsFunc(m.nodes[:], inHandoff); round++ {
			require.Less(t, round, 100, "seed %d: a handoff does not finish", seed)
			m.run(500, false)
		}
		require.NoError(t, m.err, "seed %d", seed)
		joins, leaves = joins+m.joins, leaves+m.leaves
	}
	t.Logf("%d joins and %d leaves", joins, leaves)
	require.Greater(t, leaves, 3*int(*modelSeeds), "too few handoffs to show anything")
}

func TestTheModelStoreLosesAWriteWithoutASafeguard(t *testing.T) {
	for _, omit := range []omission{noDrain, noEpoch, noRefusal} {
		var err error
		for seed := uint64(0); seed < 20 && err == nil; seed++ {
			m := newModel(seed, omit)
			m.run(modelSteps, true)
			err = m.err
		}
		require.ErrorContains(t, err, "writes", omit)
	}
}

// A writer saw the members 1 and 2 as stable, and did not write to member 3. Member 3 sees 1 leave while 2 is not yet settled in its table.
func TestAMemberCopiesAgainWhatTwoOthersMayHaveDisplacedTogether(t *testing.T) {
	member := func(id byte, s State, settled bool) Member {
		return Member{ID: gossipstate.ID{id}, Weight: 1, Handoff: true, State: s, Settled: settled}
	}
	self := member(3, Active, true)
	writer := NewTable("r", []Member{member(1, Active, true), member(2, Active, true), self})
	before := NewTable("r", []Member{member(1, Active, true), member(2, Active, false), self})
	after := NewTable("r", []Member{member(1, Leaving, true), member(2, Active, false), self})
	var missed []Partition
	for p := range Partition(100) {
		if !slices.Contains(writer.Place(p, 2).Writers, self.ID) {
			missed = append(missed, p)
		}
	}
	require.NotEmpty(t, missed)
	require.Equal(t, missed, after.changeSince(before, self.ID, 2, 100).Gained)
}

func inHandoff(n *modelNode) bool {
	e := n.entry()
	return e.State != 0 && (e.State != Active || !e.Settled)
}
