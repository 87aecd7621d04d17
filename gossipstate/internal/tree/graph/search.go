// This file finds the shortest paths from one member to all others, by Dijkstra's algorithm.

package graph

import (
	"math"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The costs of members that a search has not reached.
const (
	excluded  cost = -1 // no path is shorter, so the search never enters it
	unreached cost = math.MaxInt32
)

func (c cost) reached() bool { return c != excluded && c != unreached }

// search is a tree of shortest paths. Its slices are indexed by vertex.
type search struct {
	root   int32
	cost   []cost
	parent []int32
	queue  minHeap
}

// searchFrom fills g.search with the tree from root over the vertices that satisfy usable.
func (g *Graph) searchFrom(root int32, usable func(v int) bool) *search {
	s, size := &g.search, len(g.vertices)
	s.root, s.cost, s.parent = root, slices.Grow(s.cost[:0], size)[:size], slices.Grow(s.parent[:0], size)[:size]
	for v := range s.cost {
		s.cost[v] = excluded
		if usable(v) {
			s.cost[v] = unreached
		}
	}
	s.cost[root], s.parent[root] = 0, root
	for s.queue.push(root, 0); len(s.queue) > 0; {
		from, fromCost := s.queue.pop()
		if fromCost > s.cost[from] { // a shorter path was found after this one
			continue
		}
		for _, e := range g.edges[from] {
			switch c := fromCost + e.cost; {
			case c < s.cost[e.to]:
				s.cost[e.to], s.parent[e.to] = c, from
				s.queue.push(e.to, c)
			case c == s.cost[e.to] && g.rank(from, e.to) < g.rank(s.parent[e.to], e.to):
				s.parent[e.to] = from
			}
		}
	}
	return s
}

// rank decides between equally good parents of child: the lowest wins. It differs between children, which spreads the work.
func (g *Graph) rank(parent, child int32) wire.ShortID {
	return g.vertices[parent].id.Short() ^ g.vertices[child].id.Short()
}

// branch returns the child of the root through which v is reached, or the root itself.
func (s *search) branch(v int32) int32 {
	for s.parent[v] != s.root {
		v = s.parent[v]
	}
	return v
}

// minHeap holds vertices by cost. container/heap would allocate for each.
type minHeap []uint64

func (h *minHeap) push(v int32, c cost) {
	item, items := uint64(c)<<32|uint64(v), append(*h, 0)
	i := len(items) - 1
	for ; i > 0 && items[(i-1)/2] > item; i = (i - 1) / 2 {
		items[i] = items[(i-1)/2]
	}
	items[i], *h = item, items
}

func (h *minHeap) pop() (v int32, c cost) {
	items, size := *h, len(*h)-1
	least, last := items[0], items[size]
	i := 0
	for child := 1; child < size; child = 2*i + 1 {
		if child+1 < size && items[child+1] < items[child] {
			child++
		}
		if last <= items[child] {
			break
		}
		items[i], i = items[child], child
	}
	items[i], *h = last, items[:size]
	return int32(uint32(least)), cost(least >> 32)
}
