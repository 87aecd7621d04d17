package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTagsReachOtherMembersAndSurviveACrash(t *testing.T) {
	t.Parallel()
	n := up(t, 2)
	// selects waits until n1 lists exactly the named member, or none for "", for these flags.
	selects := func(name string, flags ...string) {
		t.Helper()
		n.poll(n.within(soon), "n1 to select "+name+" by "+strings.Join(flags, " "), func() (any, bool) {
			var names []string
			for _, m := range jsonObjects(t, n.cli("n1", append([]string{"members", "--json"}, flags...)...))[0]["members"].([]any) {
				names = append(names, m.(map[string]any)["name"].(string))
			}
			return names, strings.Join(names, " ") == name
		})
	}
	n.cli("n1", "tags", "set", "zone=eu")
	require.Regexp(t, `(?m)^role +db +set at run time$`, n.cli("n2", "tags", "set", "role=db", "zone=eu", "drain=yes"))
	selects("n2", "--tag", "role=db", "--tag", "zone=eu")
	n.cli("n2", "tags", "del", "drain")
	_, exit := n.run("n2", "", "tags", "set", "work=false")
	require.Equal(t, 2, exit)

	n.kill("n2")
	n.restart("n2")
	require.Equal(t, "role=db\nwork=true\nzone=eu\n", n.cli("n2", "tags", "-q"))
	require.JSONEq(t, `{"schema":"p2pnode.tags/v1","tags":{"work":"true"},"configured":{"work":"true"}}`, n.cli("n2", "tags", "reset", "--json"))
	selects("", "--tag", "role")
}
