package reconcile

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// budget is the design's limit on the bytes of cells, by the size of the difference.
var budget = map[int]float64{10: 208, 100: 1900, 1000: 17800}

// BenchmarkReconcile reconciles two sets of up to 100,000 items, each of which has half of the difference. The time
// includes the work of both sides. It reports the median bytes of cells sent and needed, over many random sets, and the
// mean and 90th percentile of the round trips.
func BenchmarkReconcile(b *testing.B) {
	for _, n := range []int{1000, wire.MaxOwners, 100_000} {
		for _, diff := range []int{1, 10, 100, 1000, 10_000} {
			if diff > n/10 {
				continue
			}
			b.Run(fmt.Sprintf("items=%d/diff=%d", n, diff), func(b *testing.B) { benchmarkReconcile(b, n, diff) })
		}
	}
}

func benchmarkReconcile(b *testing.B, n, diff int) {
	left, right := NewItems(testRand()), NewItems(testRand())
	for i := range n {
		left.Put(itemOf(i, 1))
		right.Put(itemOf(i, 1))
	}
	for i := range diff {
		if i%2 == 0 {
			left.Put(itemOf(n+i, 1))
		} else {
			right.Put(itemOf(n+i, 1))
		}
	}
	ours, theirs := left.Link(testKey, MaxPrefix), right.Link(testKey, MaxPrefix)
	b.ReportAllocs()
	for b.Loop() {
		e := exchange(b, ours, theirs)
		require.Equal(b, diff, len(e.diff.Send)+len(e.diff.Ask))
	}
	b.StopTimer()
	trials := min(max(100_000/diff, 10), 400)
	seeds := walk{state: 5}
	var cells, trips, needed []int
	allTrips := 0
	for range trials {
		p := randomPair(&seeds, n, diff, false)
		c, k := p.planned(b)
		cells, trips, allTrips = append(cells, c), append(trips, k), allTrips+k
		if diff <= 1000 { // cellsNeeded adds one cell at a time, which takes quadratic time
			needed = append(needed, p.cellsNeeded(b))
		}
	}
	b.ReportMetric(median(cells)*CellBytes, "B-sent")
	if len(needed) > 0 {
		b.ReportMetric(median(needed)*CellBytes, "B-needed")
	}
	b.ReportMetric(budget[diff], "B-budget")
	b.ReportMetric(float64(allTrips)/float64(trials), "trips")
	slices.Sort(trips)
	b.ReportMetric(float64(trips[len(trips)*9/10]), "trips-p90")
}

func median(values []int) float64 {
	slices.Sort(values)
	return float64(values[len(values)/2])
}

// BenchmarkDecode measures only the initiator's work: computing its cells, subtracting and decoding.
func BenchmarkDecode(b *testing.B) {
	for _, diff := range []int{1, 10, 100, 1000} {
		b.Run(fmt.Sprint("diff=", diff), func(b *testing.B) {
			seeds := walk{state: 6}
			p := randomPair(&seeds, 0, diff, false)
			m := max(p.cellsNeeded(b), FirstBlock)
			b.ReportAllocs()
			for b.Loop() {
				d := NewDecoder(p.a, p.b)
				if err := d.Add(p.ours[:m], p.theirs[:m]); err != nil || !d.Done() {
					b.Fatal("not decoded")
				}
			}
		})
	}
}

// BenchmarkSketchUpkeep measures an update of one owner, which replaces one item, including the hash, table and
// journal.
func BenchmarkSketchUpkeep(b *testing.B) {
	for _, prefix := range []int{MinPrefix, 1024, MaxPrefix} {
		for _, n := range []int{1000, 100_000} {
			b.Run(fmt.Sprintf("cells=%d/items=%d", prefix, n), func(b *testing.B) {
				set := NewItems(testRand())
				for i := range n {
					set.Put(itemOf(i, 1))
				}
				set.Link(testKey, prefix)
				rng := rand.New(rand.NewPCG(3, 4))
				b.ReportAllocs()
				for v := wire.Version(2); b.Loop(); v++ {
					set.Put(itemOf(rng.IntN(n), v))
				}
			})
		}
		b.Run(fmt.Sprintf("cells=%d/cells-alone", prefix), func(b *testing.B) {
			cells, seeds := make([]Cell, prefix), walk{state: 7}
			for b.Loop() {
				sum(cells, 0, seeds.random(), 1)
			}
		})
	}
}

// BenchmarkLink measures the time and memory to create the Sketch for a new link.
func BenchmarkLink(b *testing.B) {
	for _, n := range []int{1000, wire.MaxOwners, 100_000} {
		b.Run(fmt.Sprint("items=", n), func(b *testing.B) {
			set := NewItems(testRand())
			for i := range n {
				set.Put(itemOf(i, 1))
			}
			for b.Loop() {
				set.Unlink(set.Link(testKey, MaxPrefix))
			}
			k := set.Link(testKey, MaxPrefix)
			b.ReportMetric(float64(8*cap(k.hashes)+4*len(k.table.slots))/float64(n), "B/item")
			runtime.KeepAlive(k)
		})
	}
}

// BenchmarkFurtherCells measures computing a block beyond the cached prefix, which visits all items.
func BenchmarkFurtherCells(b *testing.B) {
	for _, n := range []int{1000, wire.MaxOwners, 100_000} {
		b.Run(fmt.Sprint("items=", n), func(b *testing.B) {
			set := NewItems(testRand())
			for i := range n {
				set.Put(itemOf(i, 1))
			}
			k := set.Link(testKey, MaxPrefix)
			for b.Loop() {
				k.block(MaxPrefix, MaxPrefix)
			}
		})
	}
}

// BenchmarkHashes measures building and comparing the list of all hashes.
func BenchmarkHashes(b *testing.B) {
	set := NewItems(testRand())
	for i := range wire.MaxOwners {
		set.Put(itemOf(i, 1))
	}
	k := set.Link(testKey, MaxPrefix)
	list := k.Hashes()
	for b.Loop() {
		k.Diff(list)
	}
}
