package keeper

// This file divides a walk over many entries into slices, so that it never holds up the node's other work for long.

import "github.com/p2pnode/p2pnode/gossipstate"

// The work of one slice, in examined entries. Guess: about 10 ms, including the commit.
const (
	sliceWork     = 8192
	writeWork     = 8  // per entry that is written
	bytesPerWork  = 64 // of entries that are written
	listedPerWork = 8  // entries that are listed and sorted
)

// scan is a position in a walk over the entries of several owners.
type scan struct {
	owners  []gossipstate.ID     // not listed yet
	pending []gossipstate.Record // of the current owner, as they were when it was listed
	work    int                  // done in the current slice
}

// slice calls visit for the next entries that list returns, as they are now, and reports whether the walk is complete.
func (s *scan) slice(state *gossipstate.State, list func(gossipstate.ID) []gossipstate.Record, visit func(gossipstate.Record)) (done bool) {
	for s.work = 0; s.work < sliceWork; s.work++ {
		switch {
		case len(s.pending) > 0:
			if r := state.GetOwned(s.pending[0].Owner, s.pending[0].Entry.Key); r.Entry != nil {
				visit(r)
			}
			s.pending = s.pending[1:]
		case len(s.owners) > 0:
			d, _, _ := state.Digest(s.owners[0])
			s.pending, s.owners = list(s.owners[0]), s.owners[1:]
			s.work += int(d.Entries) / listedPerWork
		default:
			s.pending = nil
			return true
		}
	}
	return false
}

// write appends m to list, and counts the work of committing it.
func (s *scan) write(list *[]gossipstate.Mutation, m gossipstate.Mutation) {
	*list = append(*list, m)
	s.work += writeWork + sizeOf(&m)/bytesPerWork
}
