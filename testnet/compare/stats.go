package main

import (
	"math"
	"slices"
	"time"
)

// quantile returns the q-quantile of values by the nearest-rank method, or NaN if there are none.
func quantile(values []float64, q float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	sorted := slices.Sorted(slices.Values(values))
	rank := int(math.Ceil(q*float64(len(sorted)))) - 1
	return sorted[min(max(rank, 0), len(sorted)-1)]
}

// overRounds combines the figures of several rounds, which have the same ones in the same order. A value that is missing has exceeded
// the wait for it, so it counts as the highest.
func overRounds(rounds [][]figure) []figure {
	combined := slices.Clone(rounds[0])
	for i, f := range combined {
		var values []float64
		for _, round := range rounds {
			if !math.IsNaN(round[i].value) {
				values = append(values, round[i].value)
			}
		}
		slices.Sort(values)
		rank := len(rounds) / 2
		if f.highest {
			rank = len(rounds) - 1
		}
		if combined[i].value = math.NaN(); rank < len(values) {
			combined[i].value = values[rank]
		}
	}
	return combined
}

// mean returns the mean of values, or NaN if there are none.
func mean(values []float64) float64 {
	sum := 0.0
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}

// pair identifies a report by its observer and its subject.
type pair struct{ observer, subject string }

// firsts returns, for each observer, the seconds from start to its first report about subject. Observers without a
// report are omitted.
func firsts(seen []sighting, start time.Time, subject string, observers map[string]bool) map[string]float64 {
	out := map[string]float64{}
	for _, g := range seen {
		if _, have := out[g.observer]; have || g.subject != subject || !observers[g.observer] {
			continue
		}
		out[g.observer] = g.at.Sub(start).Seconds()
	}
	return out
}

// verdicts counts distinct observer-subject pairs and distinct subjects, separately for healthy and faulty subjects.
type verdicts struct{ healthyPairs, healthyNodes, faultyPairs, faultyNodes int }

func judge(seen []sighting, faulty map[string]bool) verdicts {
	pairs, nodes := map[pair]bool{}, map[string]bool{}
	var v verdicts
	for _, g := range seen {
		p := pair{g.observer, g.subject}
		if pairs[p] {
			continue
		}
		pairs[p] = true
		newNode := !nodes[g.subject]
		nodes[g.subject] = true
		if faulty[g.subject] {
			v.faultyPairs++
			v.faultyNodes += one(newNode)
		} else {
			v.healthyPairs++
			v.healthyNodes += one(newNode)
		}
	}
	return v
}

func one(b bool) int {
	if b {
		return 1
	}
	return 0
}
