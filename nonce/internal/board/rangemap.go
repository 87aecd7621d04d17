package board

import (
	"github.com/p2pnode/p2pnode/nonce"
)

// maxMapParts is the maximum length of Progress.Map. It exceeds the room for a map in most terminals.
const maxMapParts = 128

// rangeMap returns Progress.Map for a running job with the given results.
func (v view) rangeMap(found []nonce.Result) string {
	cells := v.j.cells
	size := min(cells.Count(), maxMapParts)
	// Part i holds the cells c with floor(c*size/count) = i. The products are below 2^27.
	part := func(cell uint64) uint64 { return cell * size / cells.Count() }
	parts := make([]byte, size)
	for i := range parts {
		parts[i] = nonce.MapDone
	}
	paint := func(set RangeSet, mark func(old byte) byte) {
		for r := range set.Runs() {
			for i := part(r.Start); i <= part(r.End-1); i++ {
				parts[i] = mark(parts[i])
			}
		}
	}
	paint(NewRangeSet(allCells(cells)).Subtract(v.j.done), func(byte) byte { return nonce.MapOpen })
	paint(v.j.done, func(old byte) byte {
		if old == nonce.MapOpen {
			return nonce.MapPartly
		}
		return old
	})
	paint(v.leased, func(byte) byte { return nonce.MapLeased })
	paint(v.failed(), func(byte) byte { return nonce.MapFailed })
	for _, r := range found {
		parts[part(cells.Index(r.Nonce))] = nonce.MapFound
	}
	return string(parts)
}
