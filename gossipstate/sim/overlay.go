// This file builds the random overlay graph.

package sim

import (
	"math/rand/v2"
	"slices"
)

// overlay returns the edges of a random connected graph of n nodes with the given degree: a union of random cycles
// through all nodes, plus a random matching if the degree is odd. A node may have fewer edges, because of n or by
// chance.
func overlay(n, degree int, rng *rand.Rand) [][2]int {
	g := &graph{linked: map[[2]int]bool{}}
	if degree >= n-1 {
		for a := range n {
			for b := a + 1; b < n; b++ {
				g.add(a, b)
			}
		}
		return g.pairs
	}
	for range degree / 2 {
		circle := g.circle(n, rng)
		for i := range circle {
			g.add(circle[i], circle[(i+1)%n])
		}
	}
	if degree%2 == 1 {
		g.match(rng.Perm(n))
	}
	return g.pairs
}

type graph struct {
	pairs  [][2]int
	linked map[[2]int]bool
}

func (g *graph) has(a, b int) bool { return a == b || g.linked[[2]int{min(a, b), max(a, b)}] }

func (g *graph) add(a, b int) {
	if !g.has(a, b) {
		g.linked[[2]int{min(a, b), max(a, b)}] = true
		g.pairs = append(g.pairs, [2]int{min(a, b), max(a, b)})
	}
}

// circle returns a random cycle through all nodes that, within a limited number of tries, uses no existing edge. It
// removes an existing edge from the cycle by reversing a random segment.
func (g *graph) circle(n int, rng *rand.Rand) []int {
	c := rng.Perm(n)
	for try := 0; try < 100*n; try++ {
		i := 0
		for i < n-1 && !g.has(c[i], c[i+1]) {
			i++
		}
		if i == n-1 {
			if !g.has(c[n-1], c[0]) {
				return c
			}
			c = append(c[1:], c[0]) // rotate, so that the closing edge is inside the slice
			continue
		}
		j := rng.IntN(n - 1)
		if i > j {
			i, j = j, i
		}
		if i != j && !g.has(c[i], c[j]) && !g.has(c[i+1], c[j+1]) {
			slices.Reverse(c[i+1 : j+1])
		}
	}
	return c
}

// match pairs the nodes in the given order, each with the next unpaired node to which it has no edge yet.
func (g *graph) match(order []int) {
	for len(order) > 1 {
		a := order[0]
		order = order[1:]
		if i := slices.IndexFunc(order, func(b int) bool { return !g.has(a, b) }); i >= 0 {
			g.add(a, order[i])
			order = slices.Delete(order, i, i+1)
		}
	}
}
