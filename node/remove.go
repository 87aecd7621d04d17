// This file gives access to the removal of members.

package node

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node/internal/removal"
)

// RemoveMode says what happens to the shared keys of a member that loses access.
type RemoveMode = removal.Mode

const (
	// RemoveRevoke removes the keys that the member wrote, unless it is an authority. Those that it keeps for others stay, if another
	// node has verified them against their originals.
	RemoveRevoke = removal.Revoke
	// RemoveKeepKeys is like RemoveRevoke, but the member's own keys stay too.
	RemoveKeepKeys = removal.KeepKeys
	// RemoveDropKeys removes the keys that the member wrote and those that only it keeps. It also applies to a retired member.
	RemoveDropKeys = removal.DropKeys
	// RemoveRetire keeps all shared keys, and takes the member out of its rings and the voters. It trusts the member.
	RemoveRetire = removal.Retire
)

// RemoveOptions are the options of RemoveMember.
type RemoveOptions struct {
	Mode   RemoveMode
	DryRun bool // change nothing, and report what would happen
	Force  bool // turn the reasons for cannot-retire into warnings
}

// Removal is the result of RemoveMember.
type Removal = removal.Result

// TopicRemoval counts the keys of a removed member on one topic.
type TopicRemoval = removal.Topic

// RemoveMember ends the membership of a peer, running or not. This node must be an authority. If keys that are to stay cannot be adopted,
// or a retirement would harm a ring or the voters, the error has the code cannot-retire and the peer stays a member. Other errors are
// those of replica.Replica.EditAccess and gossipstate.Access.Revoke. Except with RemoveRetire, the invite that the peer has used is
// revoked too, if it has a use left.
func (n *Node) RemoveMember(ctx context.Context, member peer.ID, o RemoveOptions) (Removal, error) {
	return n.remove(ctx, member, removal.Options{Mode: o.Mode, DryRun: o.DryRun, Force: o.Force})
}

func (n *Node) remove(ctx context.Context, member peer.ID, o removal.Options) (Removal, error) {
	r, err := n.removal.Remove(ctx, member, o)
	return r, public(err)
}
