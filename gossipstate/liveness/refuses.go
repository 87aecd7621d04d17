package liveness

import (
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Refuses reports whether the port of owner has refused a connection, from this node or from an accuser, since its
// newest proof of life. Such a member is known to be down, whereas a silent one may only be out of reach.
func (t *Table) Refuses(owner wire.ID) bool {
	m := t.members[owner]
	switch {
	case m == nil:
		return false
	case m.refuses || m.redialCause == refused:
		return true
	case m.suspicion == nil:
		return false
	}
	return slices.ContainsFunc(m.suspicion.entries, func(c accusationEntry) bool {
		return c.Refused && t.isCurrent(m, &c)
	})
}
