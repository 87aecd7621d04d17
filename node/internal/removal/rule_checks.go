// This file refuses the write rules that would not protect what they seem to.

package removal

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// prefixOf returns the prefix of the rule that c means. A final * stands for the rest of the key, as in the output of
// 'access ls'. Release 0.9 stored it as part of the prefix, and such a rule can still be revoked.
func prefixOf(c replica.RuleChange, rules []gossipstate.Rule) (string, error) {
	prefix := strings.TrimSuffix(c.Prefix, "*")
	switch {
	case c.Revoke && hasRule(rules, c.Prefix):
		return c.Prefix, nil
	case c.Revoke:
		return prefix, nil
	case strings.Contains(prefix, "*"):
		return "", feature.NewError("validation", nil,
			fmt.Sprintf("a write rule takes a prefix, not a pattern such as %.80q", c.Prefix), "use * only at the end")
	case strings.HasPrefix(prefix, gossipstate.LayerPrefix), prefix == gossipstate.WorkPrefix:
	case !gossipstate.Shared("", prefix):
		return "", feature.NewError("validation", nil,
			fmt.Sprintf("a write rule for %.80q would protect nothing, because each member has its own keys there", prefix),
			"restrict a whole topic: p2pnode access grant NODE --write '*' --topic TOPIC")
	}
	return prefix, nil
}

func hasRule(rules []gossipstate.Rule, prefix string) bool {
	return slices.ContainsFunc(rules, func(r gossipstate.Rule) bool {
		return r.Kind == gossipstate.RuleWrite && r.Prefix == prefix
	})
}

// checkUnderstood refuses a new rule for a topic while a member would ignore it. A rule that exists can always be changed.
func (sv *Service) checkUnderstood(ctx context.Context, c replica.RuleChange, rules []gossipstate.Rule) error {
	topic, ofTopic := gossipstate.RuledTopic(c.Prefix)
	if !ofTopic || hasRule(rules, c.Prefix) {
		return nil
	}
	old, err := sv.Replica.LacksTopicRules(ctx)
	if err != nil || len(old) == 0 {
		return err
	}
	members, err := sv.Replica.Members(ctx)
	if err != nil {
		return err
	}
	who := feature.LabelOf(old[0], members)
	if len(old) > 1 {
		who += fmt.Sprintf(" and %d more", len(old)-1)
	}
	return feature.NewError("member-outdated", nil,
		fmt.Sprintf("the rule was not made: members of release 0.9 would ignore a rule for topic %s: %s", topic, who),
		"upgrade them, or retire them; 'p2pnode members' lists them")
}
