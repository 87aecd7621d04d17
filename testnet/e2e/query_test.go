package e2e

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

// restartWithConfig gives a node a config.toml and restarts it.
func (n testNet) restartWithConfig(name, config string) {
	n.t.Helper()
	require.NoError(n.t, os.WriteFile(filepath.Join(n.l.Home(name), "config.toml"), []byte(config), 0o600))
	_, err := testnet.Restart(n.t.Context(), n.o, name)
	require.NoError(n.t, err)
}

// queryGives repeats `p2pnode query ARGS` on a node until it has the wanted exit code and outcomes. An outcome is the answer, or "!"
// and the reason.
func (n testNet) queryGives(name string, exit int, want map[string]string, args ...string) {
	n.t.Helper()
	n.poll(n.within(2*soon), "the outcomes of query "+strings.Join(args, " "), func() (any, bool) {
		out, code := n.run(name, "", append([]string{"query", "--json"}, args...)...)
		got := map[string]string{}
		for line := range strings.Lines(out) {
			var a api.QueryAnswer
			require.NoError(n.t, json.Unmarshal([]byte(line), &a))
			require.NotContains(n.t, got, a.Name)
			if got[a.Name] = string(a.Payload); a.Reason != "" {
				got[a.Name] = "!" + a.Reason
			}
		}
		if code == exit && maps.Equal(got, want) {
			return out, true
		}
		time.Sleep(200 * time.Millisecond) // stay below the targets' rate limit
		return out, false
	})
}

func TestQueryReportsEveryMember(t *testing.T) {
	t.Parallel()
	n := up(t, 3)
	n.restartWithConfig("n2", `
node.tags = { role = "web" }

[[handler]]
on = "query:shout"
command = ["sh", "-c", "sleep 0.2; tr a-z A-Z"] # slow enough to be acknowledged and collected
`)
	n.queryGives("n1", 0, map[string]string{"n1": "pong", "n2": "pong", "n3": "pong"}, "ping")
	n.queryGives("n1", node.ExitCheck, map[string]string{"n1": "!no-responder", "n2": "HI", "n3": "!no-responder"}, "shout", "hi")
	n.queryGives("n3", 0, map[string]string{"n2": "HI"}, "shout", "hi", "--tag", "role=web")

	_, err := testnet.Kill(t.Context(), n.o, "n3")
	require.NoError(t, err)
	n.queryGives("n1", 0, map[string]string{"n1": "pong", "n2": "pong"}, "ping")
	n.queryGives("n1", node.ExitCheck, map[string]string{"n3": "!unreachable"}, "ping", "--peer", "n3")
}
