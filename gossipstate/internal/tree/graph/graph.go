// Package graph computes the trees along which changes spread, from the round trips that members publish. It is pure.
//
// It is link-state routing, as in multicast OSPF (RFC 1584): nodes that hold the same lists compute the same trees, whatever the order in
// which the lists have arrived. An edge exists only if both of its ends list it, and costs the longer of their two round trips. A member
// therefore cannot shorten an edge to an honest one.
//
// A new list changes only the edges of its member. A tree is computed when a message needs it.
package graph

import (
	"iter"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// cost is the length of an edge or a path, in milliseconds of round trip.
type cost int32

const (
	// hopCost is added to each edge for the work of a node, so that paths within a site have few hops (guess).
	hopCost cost = 2
	// avoidCost is added to an edge that an end wants to avoid. It exceeds the length of any useful path on Earth.
	avoidCost cost = 1 << 12
)

func (c cost) duration() time.Duration { return time.Duration(c) * time.Millisecond }

type edge struct {
	to   int32
	cost cost
}

type vertex struct {
	id   wire.ID
	list List // empty if the vertex is free
}

// Graph holds the lists of all members. The zero value is empty. It is not safe for concurrent use.
type Graph struct {
	index    map[wire.ShortID]int32
	vertices []vertex
	edges    [][]edge // by vertex; apart from the vertices, so that a search reads less memory
	free     []int32
	version  uint64
	search   search // reused
}

// Version returns a number that changes with any list.
func (g *Graph) Version() uint64 { return g.version }

// Len returns the number of members that have a list.
func (g *Graph) Len() int { return len(g.index) }

// List returns the list of a member.
func (g *Graph) List(member wire.ID) List {
	if v, known := g.find(member); known {
		return g.vertices[v].list
	}
	return List{}
}

func (g *Graph) find(member wire.ID) (v int32, known bool) {
	v, known = g.index[member.Short()]
	return v, known && g.vertices[v].id == member
}

// Adjacent yields the members with which member shares an edge.
func (g *Graph) Adjacent(member wire.ID) iter.Seq[wire.ID] {
	return func(yield func(wire.ID) bool) {
		v, known := g.find(member)
		if !known {
			return
		}
		for _, e := range g.edges[v] {
			if !yield(g.vertices[e.to].id) {
				return
			}
		}
	}
}

// Set replaces the list of a member. A list without peers removes the member.
func (g *Graph) Set(member wire.ID, list List) {
	old := g.List(member)
	if old.TakesShortcuts == list.TakesShortcuts && slices.Equal(old.Peers, list.Peers) {
		return
	}
	g.remove(member)
	if _, taken := g.index[member.Short()]; taken || len(list.Peers) == 0 {
		return
	}
	v := g.newVertex()
	g.vertices[v] = vertex{member, list}
	for _, ours := range list.Peers {
		other, known := g.index[ours.ID]
		if !known {
			continue
		}
		if theirs, mutual := g.vertices[other].list.Find(member.Short()); mutual {
			c := edgeCost(ours, theirs)
			g.edges[v], g.edges[other] = append(g.edges[v], edge{other, c}), append(g.edges[other], edge{v, c})
		}
	}
	g.index[member.Short()] = v
	g.version++
}

func edgeCost(a, b Peer) cost {
	c := hopCost + cost(max(a.RoundTrip, b.RoundTrip).Milliseconds())
	if a.Avoid || b.Avoid {
		c += avoidCost
	}
	return c
}

// newVertex returns a free vertex. That is the one removed last, so a member keeps its vertex when its list changes.
func (g *Graph) newVertex() int32 {
	if g.index == nil {
		g.index = map[wire.ShortID]int32{}
	}
	if last := len(g.free) - 1; last >= 0 {
		v := g.free[last]
		g.free = g.free[:last]
		return v
	}
	g.vertices, g.edges = append(g.vertices, vertex{}), append(g.edges, nil)
	return int32(len(g.vertices) - 1)
}

func (g *Graph) remove(member wire.ID) {
	v, known := g.find(member)
	if !known {
		return
	}
	for _, e := range g.edges[v] {
		g.edges[e.to] = slices.DeleteFunc(g.edges[e.to], func(back edge) bool { return back.to == v })
	}
	delete(g.index, member.Short())
	g.vertices[v], g.edges[v], g.free = vertex{}, nil, append(g.free, v)
	g.version++
}

// Retain removes the members that do not satisfy keep.
func (g *Graph) Retain(keep func(wire.ID) bool) {
	for _, v := range g.vertices {
		if len(v.list.Peers) > 0 && !keep(v.id) {
			g.remove(v.id)
		}
	}
}
