package gossipstate

// slabs allocates the nodes of a new tree several at a time; a nil *slabs allocates them one by one.
//
// A node that stays keeps all of its slab, with what is below them, which is part of that first tree and so no more than an owner
// may have. Nodes of later updates come one by one: those that one of them kept would keep the trees before them, and so all that
// the owner ever wrote.
type slabs struct {
	leaves []leaf
	inners []inner
}

const (
	// A slab has as many nodes as make 880 bytes, which is what fits the allocator's class of 896 with its header.
	leafSlab, innerSlab = 5, 10
	// slabEntry is the largest entry, in bytes, whose leaf is allocated in a slab: a reference to one leaf retains the whole slab's
	// entries. Guess.
	slabEntry = 256
)

// leaf is an empty one for e.
func (s *slabs) leaf(e *Entry) *leaf {
	if s == nil || e.Size() > slabEntry {
		return new(leaf)
	}
	return take(&s.leaves, leafSlab)
}

func (s *slabs) inner() *inner {
	if s == nil {
		return new(inner)
	}
	return take(&s.inners, innerSlab)
}

// take takes the first node from a slab, or from a new one of size when it is used up.
func take[Node any](slab *[]Node, size int) *Node {
	if len(*slab) == 0 {
		*slab = make([]Node, size)
	}
	n := &(*slab)[0]
	*slab = (*slab)[1:]
	return n
}
