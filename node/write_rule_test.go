package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

func TestWriteRuleKeepsValuesOnATopicThatTheAuthorityLacks(t *testing.T) {
	t.Parallel()
	nodes := underFirst(t, 4, func(i int, cfg *Config, _ []string) {
		if i > 0 {
			cfg.Network.Topics = []string{"side"}
		}
	})
	authority, author, first, second, ctx := nodes[0], nodes[1], nodes[2], nodes[3], deadline(t)
	author.setEverywhere(t, "app/key")
	author.setEverywhere(t, "other")
	require.NoError(t, author.stop())
	change := func(n *running, revoke bool, o RuleOptions) ([]RuleTopic, error) {
		r, err := authority.ChangeWriteRule(ctx, replica.RuleChange{Prefix: "app/", Writer: n.Info().ID, Revoke: revoke}, o)
		require.Equal(t, o.Force, len(r.Warnings) > 0, r.Warnings)
		return r.Topics, err
	}
	_, err := change(authority, false, RuleOptions{})
	requireCode(t, err, codeCannotKeepKeys, ExitConflict)

	kept := []RuleTopic{{Topic: "side", Kept: 1}}
	for i, step := range []struct {
		writer  *running
		revoke  bool
		options RuleOptions
		want    []RuleTopic
		owner   *running
	}{
		{writer: first, options: RuleOptions{DryRun: true}, want: kept, owner: author},
		{writer: first, want: kept, owner: first},
		{writer: second, owner: first},
		{writer: first, revoke: true, want: kept, owner: second},
		{writer: second, revoke: true, options: RuleOptions{Force: true}, want: kept, owner: second},
	} {
		topics, err := change(step.writer, step.revoke, step.options)
		require.NoError(t, err, i)
		require.ElementsMatch(t, step.want, topics, i)
		for _, reader := range nodes[2:] {
			v, err := reader.topic(t).Get(ctx, "app/key", "")
			require.NoError(t, err, i)
			require.Equal(t, step.owner.Info().ID, v.Owner, i)
		}
	}
}
