package nonce

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestIndexIsTheCellOfANonce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		start := rapid.Uint64Max(math.MaxUint64-1).Draw(t, "start")
		r := Range{Start: start, End: rapid.Uint64Min(start+1).Draw(t, "end")}
		c, n := newCells(r, rapid.Uint64Min(1).Draw(t, "size")), rapid.Uint64Range(r.Start, r.End-1).Draw(t, "nonce")
		require.True(t, c.At(c.Index(n)).Contains(n))
	})
}
