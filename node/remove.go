// This file gives access to the removal of members.

package node

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node/internal/removal"
)

// RemoveMode says what happens to the shared keys of a member that loses access.
type RemoveMode string

const (
	// RemoveRevoke removes the keys that the member wrote, unless it is an authority. Those that it keeps for others stay, if another
	// node has verified them against their originals.
	RemoveRevoke RemoveMode = ""
	// RemoveKeepKeys is like RemoveRevoke, but the member's own keys stay too.
	RemoveKeepKeys RemoveMode = "keep-keys"
	// RemoveDropKeys removes the keys that the member wrote and those that only it keeps. It also applies to a retired member.
	RemoveDropKeys RemoveMode = "drop-keys"
	// RemoveRetire keeps all shared keys, and takes the member out of its rings and the voters. It trusts the member.
	RemoveRetire RemoveMode = "retire"
)

// RemoveOptions are the options of RemoveMember.
type RemoveOptions struct {
	Mode   RemoveMode
	DryRun bool // change nothing, and report what would happen
	Force  bool // turn the reasons for CodeCannotRetire into warnings
}

// Removal is the result of RemoveMember.
type Removal struct {
	Name     string         // of the member; "" if it is not known
	Changed  bool           // false if it was already removed
	Topics   []TopicRemoval // those on which it has keys, sorted
	Rings    []string       // that it was in, as TOPIC/RING, sorted
	Voter    bool           // it was removed from the voters
	Warnings []Problem
}

// TopicRemoval counts the keys of a removed member on one topic.
type TopicRemoval struct {
	Topic      string
	Kept       int // shared keys that stay
	Removed    int // shared keys that go
	Unverified int // those of Removed that the member claimed to keep for others, but whose original no node has held
	Owned      int // keys under "~/", which always go
}

// RemoveMember ends the membership of a peer, running or not. This node must be an authority. If keys that are to stay cannot be adopted,
// or a retirement would harm a ring or the voters, the error has the code CodeCannotRetire and the peer stays a member. Other errors are
// those of replica.Replica.EditAccess and gossipstate.Access.Revoke.
func (n *Node) RemoveMember(ctx context.Context, member peer.ID, o RemoveOptions) (Removal, error) {
	return n.remove(ctx, member, removal.Options{Mode: removal.Mode(o.Mode), DryRun: o.DryRun, Force: o.Force})
}

func (n *Node) remove(ctx context.Context, member peer.ID, o removal.Options) (Removal, error) {
	r, err := n.removal.Remove(ctx, member, o)
	return Removal{
		Name: r.Name, Changed: r.Changed, Rings: r.Rings, Voter: r.Voter, Warnings: publicProblems(r.Warnings),
		Topics: convert(r.Topics, func(t removal.Topic) TopicRemoval { return TopicRemoval(t) }),
	}, public(err)
}
