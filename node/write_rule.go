// This file gives access to the change of write rules.

package node

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/removal"
)

// RuleOptions are the options of ChangeWriteRule.
type RuleOptions struct {
	DryRun bool // change nothing, and report what would happen
	Force  bool // turn the reasons for CodeCannotKeepKeys into warnings
}

// RuleResult is the result of ChangeWriteRule.
type RuleResult struct {
	Changed  bool        // false if the rule was already as requested
	Topics   []RuleTopic // those with affected keys, sorted
	Warnings []Problem
}

// RuleTopic counts the shared keys of one topic that a change of a write rule affects.
type RuleTopic struct {
	Topic    string
	Kept     int // values that a permitted writer adopts
	Removed  int // values that readers no longer see
	Revealed int // hidden values that readers see again
}

// ChangeWriteRule changes a write rule, and returns once permitted writers have adopted the values that it would hide.
// This node must be an authority. If they cannot be adopted, nothing changes and the error has the code
// CodeCannotKeepKeys. Other errors are those of replica.Replica.EditAccess and replica.RuleChange.Edit.
func (n *Node) ChangeWriteRule(ctx context.Context, change replica.RuleChange, o RuleOptions) (RuleResult, error) {
	return publicRuleResult(n.removal.ChangeRule(ctx, change, removal.RuleOptions(o)))
}

// GrantImpact asks the holders of all topics for replica.Topic.GrantImpact. It changes nothing. This node must be an
// authority.
func (n *Node) GrantImpact(ctx context.Context, member peer.ID) (RuleResult, error) {
	return publicRuleResult(n.removal.GrantImpact(ctx, member))
}

func publicRuleResult(r removal.RuleResult, err error) (RuleResult, error) {
	return RuleResult{
		Changed: r.Changed, Warnings: publicProblems(r.Warnings),
		Topics: convert(r.Topics, func(t removal.RuleTopic) RuleTopic { return RuleTopic(t) }),
	}, public(err)
}
