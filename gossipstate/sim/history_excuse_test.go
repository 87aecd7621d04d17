package sim

// This file decides which writes the exceptions of docs/guarantees.md cover.

import (
	"slices"
	"strings"
)

// excuseLostDisk records that the network no longer has the disk of n.
func (f *fleet) excuseLostDisk(n *node) {
	others := f.holders(n)
	f.except("only copy lost", func(w *write) bool { return !f.isStored(w, others) })
	f.excuseUnadoptable(others)
}

// excuseUnadoptable excuses the writes under a rule that none of its writers has. The commands refuse such a change.
func (f *fleet) excuseUnadoptable(holders []*node) {
	if f.list == nil || f.list.Writers() == nil {
		return
	}
	writers := slices.DeleteFunc(holders, func(n *node) bool { return !permitsWrite(f.list, n, ruledPrefix) })
	f.except("no permitted writer", func(w *write) bool {
		return strings.HasPrefix(w.key, ruledPrefix) && !f.isStored(w, writers)
	})
}

func (f *fleet) excuseWithoutAccess(made []*write) {
	for _, w := range made {
		if !f.isMember(w.node) || !permitsWrite(f.list, w.node, w.key) {
			f.except("no access", func(other *write) bool { return other == w })
		}
	}
}

func (f *fleet) excuseRevoked(n *node) {
	f.except("revoked", func(w *write) bool { return w.node == n && w.value != "" })
}

// excuseReadmitted lets the writes of a revoked node return.
func (f *fleet) excuseReadmitted(n *node) {
	for _, writes := range f.writes {
		for _, w := range writes {
			if w.node == n {
				f.forgotten[w] = true
			}
		}
	}
}
