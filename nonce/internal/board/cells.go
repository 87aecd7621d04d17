package board

import (
	"github.com/p2pnode/p2pnode/nonce"
)

// numbersIn returns the total length of the cells in set, all of which must be below Count.
func numbersIn(c nonce.Cells, set RangeSet) uint64 {
	var n uint64
	for r := range set.Runs() {
		n += c.Bound(r.End) - c.Bound(r.Start)
	}
	return n
}

// allCells returns the range of all cell numbers.
func allCells(c nonce.Cells) nonce.Range { return nonce.Range{Start: 0, End: c.Count()} }
