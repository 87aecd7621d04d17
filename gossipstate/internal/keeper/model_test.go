package keeper

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// modelWrite is a set or a delete by a user.
type modelWrite struct {
	clock   gossipstate.Clock
	author  gossipstate.ID
	value   string // "": a delete
	expires time.Time
}

// model is a network beside a map of the winning write of each key. The map knows nothing of keepers or of forgetting.
type model struct {
	*network
	running, stopped []*node
	winners          map[string]modelWrite
	writes           int
}

func (m *model) write(n *node, mutation gossipstate.Mutation, expires time.Time) {
	n.commit(mutation)
	w := modelWrite{n.state.GetOwned(n.self, mutation.Key).Entry.Clock, n.self, string(mutation.Value), expires}
	if best := m.winners[mutation.Key]; cmp.Or(cmp.Compare(w.clock, best.clock), w.author.Compare(best.author)) > 0 {
		m.winners[mutation.Key] = w
	}
}

// act is what a node does by itself.
func (m *model) act(n *node) int {
	expired := n.state.Expired(n.self, m.now)
	for _, key := range expired {
		n.commit(n.state.GetOwned(n.self, key).Withdrawal())
	}
	return len(expired) + n.step()
}

// settle heals all partitions and runs until no node has anything left to write.
func (m *model) settle(t *rapid.T) {
	for _, n := range m.running {
		for _, other := range m.running {
			delete(n.gone, other)
		}
	}
	m.wait(2 * time.Hour)
	for round, quiet := 0, 0; quiet < 3; round++ {
		require.Less(t, round, 20, "keepers never stop writing")
		quiet++
		for _, n := range m.running {
			n.hear(m.running...)
			n.hear(m.stopped...)
			if m.act(n) > 0 {
				quiet = 0
			}
		}
		m.wait(30 * time.Second)
	}
}

func (m *model) requireWinners(t *rapid.T) {
	for key, w := range m.winners {
		want := w.value
		if !w.expires.IsZero() && !w.expires.After(m.now) {
			want = ""
		}
		for _, n := range m.running {
			got, r := n.get(key), n.state.Get(key)
			if got != "" && n.view().expired(r) {
				got = "" // readers do not see it
			}
			require.Equal(t, want, got, "key %s", key)
			if want != "" {
				require.Equal(t, w.author, writeOf(r).Author, "key %s", key)
			}
		}
	}
}

// Nodes write, delete, consider each other dead, adopt and retire, with any order of IDs and of delivery. After
// healing, every node reads what it would have read if no key had been adopted and no owner forgotten.
func TestAdoptionNeverChangesWhichWriteWins(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &model{network: newNetwork(t, 5), winners: map[string]modelWrite{}}
		m.running = slices.Clone(m.nodes)
		for _, n := range m.nodes {
			n.cfg.ForgetAfter, n.cfg.TombstoneTTL = 720*time.Hour, 8760*time.Hour
		}
		pick := func(t *rapid.T, from []*node) *node { return from[rapid.IntRange(0, len(from)-1).Draw(t, "node")] }
		aKey := rapid.SampledFrom([]string{"a", "b"})
		t.Repeat(map[string]func(*rapid.T){
			"set": func(t *rapid.T) {
				m.writes++
				mutation, expires := gossipstate.Mutation{Key: aKey.Draw(t, "key"), Value: fmt.Append(nil, m.writes)}, time.Time{}
				if rapid.IntRange(0, 4).Draw(t, "ttl") == 4 {
					expires = m.now.Add(5 * time.Hour)
					mutation.Expires = uint64(expires.UnixMilli())
				}
				m.write(pick(t, m.running), mutation, expires)
			},
			"delete": func(t *rapid.T) {
				if n, key := pick(t, m.running), aKey.Draw(t, "key"); n.get(key) != "" {
					m.write(n, gossipstate.Mutation{Key: key, Delete: true}, time.Time{})
				}
			},
			"hear one": func(t *rapid.T) { pick(t, m.running).hear(pick(t, slices.Concat(m.running, m.stopped))) },
			"hear all": func(t *rapid.T) { pick(t, m.running).hear(m.running...) },
			"cut off": func(t *rapid.T) {
				n := pick(t, m.running)
				n.miss(m.nodes...)
				m.wait(2 * time.Hour)
				m.act(n)
			},
			"act": func(t *rapid.T) {
				m.wait(30 * time.Second)
				m.act(pick(t, m.running))
			},
			"stop": func(t *rapid.T) {
				if len(m.running) == 1 {
					return
				}
				n := pick(t, m.running)
				m.running, m.stopped = slices.DeleteFunc(m.running, func(x *node) bool { return x == n }), append(m.stopped, n)
				for _, other := range m.running {
					other.miss(n)
				}
			},
			"forget": func(t *rapid.T) {
				if len(m.stopped) == 0 {
					return
				}
				m.settle(t)
				n := pick(t, m.stopped)
				m.stopped = slices.DeleteFunc(m.stopped, func(x *node) bool { return x == n })
				for _, other := range m.running {
					other.forget(n)
				}
				m.requireWinners(t)
			},
		})
		m.settle(t)
		m.requireWinners(t)
	})
}
