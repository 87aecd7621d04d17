// This file gives access to the change of write rules.

package node

import (
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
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
//
// A final * of the prefix stands for the rest of the key. Any other *, and a prefix of owned keys, is refused with the code
// validation. A new gossipstate.TopicRule is refused with the code member-outdated while a member would ignore it.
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

// ignoredRules warns of the members that ignore the rule of a topic. They have joined or were downgraded after it was made.
func (n *Node) ignoredRules(ctx context.Context, list replica.AccessList, members []replica.Member) []feature.Problem {
	ofTopic := func(r gossipstate.Rule) bool { return r.Kind == gossipstate.RuleWrite && r.Topic != "" }
	if list.Role != gossipstate.RoleAuthority || !slices.ContainsFunc(list.Rules, ofTopic) {
		return nil
	}
	old, _ := n.replica.LacksTopicRules(ctx) // it fails only while the node stops
	if len(old) == 0 {
		return nil
	}
	detail := feature.LabelOf(old[0], members) + " runs release 0.9, and ignores the write rules of topics"
	return []feature.Problem{feature.Warn(codeMemberOutdated, detail, "upgrade every such member, or retire it")}
}
