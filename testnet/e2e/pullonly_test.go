package e2e

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet"
)

// Nodes n1 and n2 only pull. The network first consists of them alone, and then an ordinary and a released node join it.
func TestCompatPullMode(t *testing.T) {
	t.Parallel()
	released := latestBinary(t)
	net, p := planNet(t, 4)
	n := mixedNet{net, map[string]string{}}
	start := func(i int, by testNet, mode string) {
		pn := p.Nodes[i]
		c, err := by.l.SpawnBy(func(cmd *exec.Cmd) error {
			if mode != "" {
				cmd.Env = append(cmd.Env, "P2PNODE_GOSSIP_MODE="+mode)
			}
			return cmd.Start()
		}, pn, n.l.Bootstraps(p, i), "--profile", "local", "--listen", pn.TCPAddress(), "--listen", pn.Address())
		require.NoError(t, err)
		p.Nodes[i].ID, err = c.Ready(n.within(soon))
		require.NoError(t, err)
	}
	start(0, net, "pull")
	start(1, net, "pull")
	n.put("n1", "app/early", "between two pull nodes")
	n.sees(n.within(soon), "n2", "app/early", "between two pull nodes")

	start(2, net, "")
	start(3, net.using(released), "")
	require.NoError(t, n.l.Save(p))
	n.agree(n.within(soon))
	for _, name := range n.names() {
		n.put(name, "app/"+name, "value")
	}
	require.Contains(t, n.cli("n2", "state", "set", "app/awaited", "value", "--wait", "all"), "seen by")
	n.want["app/awaited"] = "value"
	n.converges()
	for _, name := range []string{"n1", "n2"} {
		status, err := n.client(name).Status(n.within(soon))
		require.NoError(t, err)
		require.Zero(t, status.Gossip.MeshPeers)
		for _, m := range status.Counters {
			for _, label := range m.Labels {
				require.False(t, label == "rumor" && m.Value > 0, fmt.Sprint(name, " applied a rumor: ", m))
			}
		}
	}

	_, err := testnet.Kill(t.Context(), n.o, "n2")
	require.NoError(t, err)
	for _, name := range n.names("n2") {
		n.becomes(n.within(soon), name, "n2", "dead")
	}
}
