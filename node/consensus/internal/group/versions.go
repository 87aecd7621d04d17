// This file lets a service use commands that voters of release 0.2 do not know.

package group

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"
)

// MayBeOld reports whether the record of voter p has the form of release 0.2. A newer voter writes such a record if its quota is full.
func (g *Group) MayBeOld(p peer.ID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	r, known := g.records[p]
	return known && !r.extended
}

// ProposeNew is like Propose, but a voter of release 0.2 stops at the entry. It would otherwise skip the command and diverge.
func (l *Leader) ProposeNew(ctx context.Context, command []byte) (any, error) {
	return l.ProposeAbove(ctx, 0, command)
}
