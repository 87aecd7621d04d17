package live

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
)

// fixedRing returns a ring of n members in three zones that follows no replica.
func fixedRing(n int) *Ring {
	var members []ring.Member
	for i := range n {
		members = append(members, ring.Member{ID: gossipstate.ID{byte(i)}, Entry: ring.NewEntry(ring.Options{Weight: 1, Zone: fmt.Sprint(i % 3)}, 1)})
	}
	rings := new(Rings)
	rings.current.Store(&snapshot{views: map[string]*view{"cache": new(snapshot).view("cache").next("cache", members)}})
	return &Ring{rings, "cache"}
}

func TestACachedLookupAllocatesOnlyItsLists(t *testing.T) {
	r, key := fixedRing(12), []byte("key")
	require.Equal(t, 1.0, testing.AllocsPerRun(10, func() { r.Lookup(key, 3) }))
	mine := r.Lookup(key, 3)
	clear(append(mine.Owners, ""))
	clear(mine.Owners)
	require.NotContains(t, r.Lookup(key, 3).Owners, peer.ID(""), "the caller owns the lists")
	require.Equal(t, r.Lookup(key, 3).Serving, mine.Serving)
	require.Len(t, r.Lookup(key, 2).Owners, 2, "each number of replicas has its own cache")
}

var sink byte

// BenchmarkLookup looks up 65,536 keys of 16 bytes among 99 members, in batches of 1,024. Besides the mean it reports the median over the
// batches, which leaves out the time during which other processes had the CPU.
func BenchmarkLookup(b *testing.B) {
	const batch = 1024
	r, keys := fixedRing(99), make([][]byte, 1<<16)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "user/%011d", i)
	}
	start, filled := time.Now(), map[ring.Partition]bool{}
	for _, key := range keys {
		filled[r.Lookup(key, 3).Partition] = true
	}
	cold := time.Since(start)
	var times []time.Duration
	for b.Loop() {
		start := time.Now()
		for _, key := range keys[len(times)*batch%len(keys):][:batch] {
			sink += r.Lookup(key, 3).Serving[0][0]
		}
		times = append(times, time.Since(start))
	}
	slices.Sort(times)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(b.Elapsed())/float64(b.N*batch), "mean-ns/lookup")
	b.ReportMetric(float64(times[len(times)/2])/batch, "median-ns/lookup")
	b.ReportMetric(float64(cold)/float64(len(filled)), "ns/uncached")
}
