package nonce

// maxMapParts is the maximum length of Progress.Map. It exceeds the room for a map in most terminals.
const maxMapParts = 128

// The characters of Progress.Map. A part has the first of them that applies.
const (
	MapFound  = '*' // it holds a result
	MapFailed = '!' // it holds a failed cell
	MapLeased = '>' // a worker holds one of its cells
	MapDone   = '#' // all of its cells are done
	MapPartly = '+' // some of its cells are done
	MapOpen   = '.' // none of its cells is done
)

// rangeMap returns Progress.Map for a running job with the given results.
func (v view) rangeMap(found []Result) string {
	cells := v.j.cells
	size := min(cells.Count(), maxMapParts)
	// Part i holds the cells c with floor(c*size/count) = i. The products are below 2^27.
	part := func(cell uint64) uint64 { return cell * size / cells.Count() }
	parts := make([]byte, size)
	for i := range parts {
		parts[i] = MapDone
	}
	paint := func(set RangeSet, mark func(old byte) byte) {
		for r := range set.Runs() {
			for i := part(r.Start); i <= part(r.End-1); i++ {
				parts[i] = mark(parts[i])
			}
		}
	}
	paint(NewRangeSet(cells.run()).Subtract(v.j.done), func(byte) byte { return MapOpen })
	paint(v.j.done, func(old byte) byte {
		if old == MapOpen {
			return MapPartly
		}
		return old
	})
	paint(v.leased, func(byte) byte { return MapLeased })
	paint(v.failed(), func(byte) byte { return MapFailed })
	for _, r := range found {
		parts[part(cells.index(r.Nonce))] = MapFound
	}
	return string(parts)
}
