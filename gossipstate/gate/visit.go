// This file lets a node that has a network's secret ask a member to dial it back, without joining that network.

package gate

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
)

// dialbackTopic gives the key that such a node proves. It is no valid name, so no link has that key.
const dialbackTopic = "/dialback"

// Visit proves s to the connected peer p. If p accepts it, the two use the dial-back protocol, and no other, until they disconnect.
func (g *Gate) Visit(ctx context.Context, p peer.ID, s Secret) error {
	a, key := g.attached.Load(), s.ForTopic(dialbackTopic)
	conns := a.Host.Network().ConnsToPeer(p)
	if len(conns) == 0 {
		return network.ErrNoConn
	}
	answer, err := askSecrets(ctx, conns[0], SecretProtocol(a.Network), []proof{key.prove(a.Network, a.Host.ID(), p)})
	if err != nil || !slices.ContainsFunc(answer, key.equal) {
		return cmp.Or(err, errOtherSecret)
	}
	g.noteVisitor(p)
	return nil
}

// admitVisitor returns the key that the peer has proved by Visit, or nil.
func (g *Gate) admitVisitor(r request) []Secret {
	for _, s := range g.secrets.accepted() {
		if key := s.ForTopic(dialbackTopic); r.proves(key) {
			g.noteVisitor(r.peer)
			return []Secret{key}
		}
	}
	return nil
}

// noteVisitor covers all present connections of p, because a stream may use any of them.
func (g *Gate) noteVisitor(p peer.ID) {
	for _, c := range g.attached.Load().Host.Network().ConnsToPeer(p) {
		g.updateConn(c, func(v *connState) { v.server, v.visits = true, true })
	}
}

// visits reports whether one of ids is the dial-back protocol, and p may use it by Visit.
func (g *Gate) visits(p peer.ID, ids ...protocol.ID) bool {
	isDialback := func(id protocol.ID) bool { return strings.Contains(string(id), "/dialback/") }
	return slices.ContainsFunc(ids, isDialback) &&
		slices.ContainsFunc(g.attached.Load().Host.Network().ConnsToPeer(p), func(c network.Conn) bool { return g.conn(c).visits })
}
