package node

// This file admits a peer by its ID.

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Grant makes id an ordinary member, as 'p2pnode access grant' does. changed is false if it was one already. In a private
// network, Grant returns replica.ErrNoAuthority unless this node is an authority.
func (n *Node) Grant(ctx context.Context, id peer.ID) (changed bool, err error) {
	if err := id.Validate(); err != nil {
		return false, err
	}
	if !n.replica.HasAuthorities() {
		return n.replica.Grant(ctx, id, false)
	}
	owner, err := replica.OwnerOf(id)
	if err != nil {
		return false, err
	}
	return n.replica.EditAccess(ctx, func(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
		return list.Grant(owner, gossipstate.RoleMember), nil
	})
}
