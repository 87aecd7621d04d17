package sha256d

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/nonce"
)

// eachPath runs test for every path that this CPU supports, whether or not it passes the self-check.
func eachPath(t *testing.T, test func(*testing.T, path)) {
	for _, p := range append(assemblyPaths(), plain) {
		t.Run(p.name, func(t *testing.T) { test(t, p) })
	}
}

func drawHeader(t *rapid.T) Header {
	return Header(rapid.SliceOfN(rapid.Byte(), headerSize, headerSize).Draw(t, "header"))
}

// targetOf returns the smallest target that h meets.
func targetOf(h nonce.Hash) nonce.Target {
	slices.Reverse(h[:])
	return nonce.Target(h)
}

func TestEveryPathFindsTheRealBlocks(t *testing.T) {
	eachPath(t, func(t *testing.T, p path) {
		for _, b := range blocks {
			header := mustHeader(t, b.header)
			k := p.kernel(header, mustTarget(t, header))
			// The nonce falls into every lane, and on both sides of the boundary between two calls.
			for before := uint64(maxCall - 17); before < maxCall+17; before++ {
				hit, ok := k.Scan(nonce.Range{Start: b.nonce - before, End: b.nonce + 1})
				require.True(t, ok, "block %s from %d before", b.name, before)
				require.Equal(t, b.nonce, hit.Nonce)
				require.Equal(t, b.hash, hit.Hash.String())
			}
			for before := range uint64(34) {
				require.Empty(t, k.hits(nonce.Range{Start: b.nonce - before, End: b.nonce}), "the range ends before the nonce")
			}
		}
	})
}

func TestEveryPathAgreesWithVerify(t *testing.T) {
	eachPath(t, func(t *testing.T, p path) {
		rapid.Check(t, func(t *rapid.T) {
			header := drawHeader(t)
			target := nonce.Target(rapid.SliceOfN(rapid.Byte(), 32, 32).Draw(t, "target"))
			if rapid.Bool().Draw(t, "easiest") {
				binary.BigEndian.PutUint32(target[:], rapid.SampledFrom([]uint32{1<<31 - 1, 1 << 31, 1<<32 - 1}).Draw(t, "top"))
			}
			// Ranges cross the carries between the bytes of the nonce, and its end.
			edge := rapid.SampledFrom([]uint64{300, 1 << 16, 1 << 24, 1 << 31, nonceEnd}).Draw(t, "edge")
			start := rapid.OneOf(rapid.Uint64Range(edge-300, edge), rapid.Uint64Range(0, nonceEnd)).Draw(t, "start")
			r := nonce.Range{Start: start, End: start + rapid.Uint64Range(0, 600).Draw(t, "length")}

			var want []nonce.Result
			for n := r.Start; n < min(r.End, nonceEnd); n++ {
				if hash, ok := verify(header, uint32(n), target); ok {
					want = append(want, nonce.Result{Nonce: n, Hash: hash})
				}
			}
			require.Equal(t, want, p.kernel(header, target).hits(r))
		})
	})
}

// A target that equals a hash, or is just below it, shares the hash's most significant word. This checks all 32 bits of the word that the
// assembly computes, and that the other words still decide.
func TestEveryPathIsExactAtTheTarget(t *testing.T) {
	eachPath(t, func(t *testing.T, p path) {
		rapid.Check(t, func(t *rapid.T) {
			header, n := drawHeader(t), rapid.Uint64Range(16, nonceEnd-1).Draw(t, "nonce")
			r := nonce.Range{Start: n - rapid.Uint64Range(0, 16).Draw(t, "before"), End: n + 16}
			hash, _ := verify(header, uint32(n), nonce.Target{})
			hit, target := nonce.Result{Nonce: n, Hash: hash}, targetOf(hash)
			require.Contains(t, p.kernel(header, target).hits(r), hit)

			clear(target[4:])
			got := p.kernel(header, target).hits(r)
			require.NotContains(t, got, hit)
			require.Equal(t, plain.kernel(header, target).hits(r), got)
		})
	})
}

// Scan verifies each candidate, so a filter that reports too many would be slow but pass the other tests.
func TestFiltersReportOnlyCandidates(t *testing.T) {
	header := mustHeader(t, blocks[1].header)
	for _, p := range assemblyPaths() {
		plan := p.kernel(header, mustTarget(t, header)).plan
		require.EqualValues(t, 1001, p.filter(&plan.mid, &plan.start, &plan.words, plan.top, uint32(blocks[1].nonce-1001), 2000), p.name)
	}
}

func TestTheFastestPathIsChosen(t *testing.T) {
	require.Equal(t, append(assemblyPaths(), plain)[0].name, Implementation())
}

func TestAPathThatMissesHitsIsNotChosen(t *testing.T) {
	blind := path{"blind", func(_, _ *[8]uint32, _ *[4]uint32, _, _, count uint32) uint32 { return count }}
	skipping := path{"skipping", func(_, _ *[8]uint32, _ *[4]uint32, _, _, _ uint32) uint32 { return 1 }}
	right := path{"right", func(_, _ *[8]uint32, _ *[4]uint32, _, _, _ uint32) uint32 { return 0 }}
	require.Equal(t, "go", choose([]path{blind, skipping}).name)
	require.Equal(t, "right", choose([]path{blind, right}).name)
}

func TestCallsOfAFilterAreShortAndCoverTheRange(t *testing.T) {
	r := nonce.Range{Start: 5, End: nonceEnd}
	next := r.Start
	counting := path{filter: func(_, _ *[8]uint32, _ *[4]uint32, _, first, count uint32) uint32 {
		if uint64(first) != next || count == 0 || count > maxCall {
			t.Fatalf("a call for %d nonces from %d, want at most %d from %d", count, first, maxCall, next)
		}
		next += uint64(count)
		return count + 3
	}}
	require.Empty(t, counting.kernel(Header{}, nonce.Target{}).hits(r))
	require.Equal(t, r.End, next)
}
