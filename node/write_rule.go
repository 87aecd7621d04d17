// This file gives access to the change of write rules.

package node

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/removal"
)

// RuleOptions are the options of ChangeWriteRule.
type RuleOptions = removal.RuleOptions

// RuleResult is the result of ChangeWriteRule.
type RuleResult = removal.RuleResult

// RuleTopic counts the shared keys of one topic that a change of a write rule affects.
type RuleTopic = removal.RuleTopic

// ChangeWriteRule changes a write rule, and returns once permitted writers have adopted the values that it would hide.
// This node must be an authority. If they cannot be adopted, nothing changes and the error has the code
// cannot-keep-keys. Other errors are those of replica.Replica.EditAccess and replica.RuleChange.Edit.
func (n *Node) ChangeWriteRule(ctx context.Context, change replica.RuleChange, o RuleOptions) (RuleResult, error) {
	r, err := n.removal.ChangeRule(ctx, change, o)
	return r, public(err)
}

// GrantImpact asks the holders of all topics for replica.Topic.GrantImpact. It changes nothing. This node must be an
// authority.
func (n *Node) GrantImpact(ctx context.Context, member peer.ID) (RuleResult, error) {
	r, err := n.removal.GrantImpact(ctx, member)
	return r, public(err)
}
