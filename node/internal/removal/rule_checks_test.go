package removal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

func TestAFinalStarIsNotPartOfThePrefix(t *testing.T) {
	stored := []gossipstate.Rule{{Kind: gossipstate.RuleWrite, Prefix: "old/*"}} // by release 0.9
	for _, c := range []struct {
		given  string
		revoke bool
		want   string
	}{
		{"menu/*", false, "menu/"},
		{"menu/*", true, "menu/"},
		{"*", false, ""},
		{"work/*", false, "work/"},
		{"~/.p2pnode/service/*", false, "~/.p2pnode/service/"},
		{"old/*", false, "old/"},
		{"old/*", true, "old/*"},
		{"old/**", true, "old/*"},
	} {
		prefix, err := prefixOf(replica.RuleChange{Prefix: c.given, Revoke: c.revoke}, stored)
		require.NoError(t, err, c)
		require.Equal(t, c.want, prefix, c)
	}
}

func TestARuleThatWouldProtectNothingIsRefused(t *testing.T) {
	for _, given := range []string{"menu/*/price", "*.json", "menu/**", "~/", "~/status*", "work/job"} {
		_, err := prefixOf(replica.RuleChange{Prefix: given}, nil)
		require.Error(t, err, given)
	}
}
