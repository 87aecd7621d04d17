// This file holds weighted rendezvous hashing with zones.

package ring

import "slices"

// scorer orders the members of a table for one partition at a time. It identifies members by their index in the table.
type scorer struct {
	table  *Table
	scores []uint64 // of each member
	taken  []bool   // of each member; all false between calls
	ranks  []int    // members taken from each zone; all 0 between calls
}

func (t *Table) newScorer() *scorer {
	n := len(t.members)
	return &scorer{table: t, scores: make([]uint64, n), taken: make([]bool, n), ranks: make([]int, n)}
}

// score selects partition p. A member's score is the largest of as many draws as its weight, so it has the highest score with a
// probability in proportion to its weight. Unlike the usual logarithm, this needs no floating point, which differs between machines.
func (s *scorer) score(p Partition) {
	for i, seed := range s.table.seeds {
		var best uint64
		for draw := range uint64(s.table.members[i].Weight) {
			best = max(best, mix(seed, MaxWeight*uint64(p)+draw))
		}
		s.scores[i] = best
	}
}

// mix returns output n of SplitMix64 (Steele, Lea, Flood 2014).
func mix(seed, n uint64) uint64 {
	x := seed + (n+1)*0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// top returns the first r of the candidates in the order of preference: by rank within their zone, then by score, then by ID.
func (s *scorer) top(candidates []int, r int) []int {
	zones := s.table.zones
	list := make([]int, max(0, min(r, len(candidates))))
	for k := range list {
		best := -1
		for _, i := range candidates {
			if !s.taken[i] && (best < 0 || s.before(i, best)) {
				best = i
			}
		}
		list[k], s.taken[best] = best, true
		s.ranks[zones[best]]++
	}
	for _, i := range list {
		s.taken[i], s.ranks[zones[i]] = false, 0
	}
	return list
}

func (s *scorer) before(i, j int) bool {
	if a, b := s.ranks[s.table.zones[i]], s.ranks[s.table.zones[j]]; a != b {
		return a < b
	}
	return s.scores[i] > s.scores[j] || s.scores[i] == s.scores[j] && i < j
}

// among reports whether member i is among the first r when it is added to the candidates.
func (s *scorer) among(i int, candidates []int, r int) bool {
	if !slices.Contains(candidates, i) {
		candidates = append(slices.Clip(candidates), i)
	}
	return slices.Contains(s.top(candidates, r), i)
}
