package gossipstate

// slabs allocates the nodes of a new tree several at a time; a nil *slabs allocates them one by one.
//
// One live node retains its whole slab and the subtrees of the slab's nodes. That is at most the first tree, which the
// owner's quota bounds. Later updates allocate nodes singly, because their slabs would retain earlier trees, and so
// everything that the owner ever wrote.
type slabs struct {
	leaves []leaf
	inners []inner
}

const (
	// Each slab takes up to 880 bytes, which with its header fits the allocator's size class of 896.
	leafSlab, innerSlab = 5, 9
	// slabEntry is the largest entry, in bytes, whose leaf is allocated in a slab: a reference to one leaf retains the whole slab's
	// entries. Guess.
	slabEntry = 256
)

// leaf allocates an empty leaf for e.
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

// take returns the next node of a slab. If the slab is used up, it first allocates a new one of size nodes.
func take[Node any](slab *[]Node, size int) *Node {
	if len(*slab) == 0 {
		*slab = make([]Node, size)
	}
	n := &(*slab)[0]
	*slab = (*slab)[1:]
	return n
}
