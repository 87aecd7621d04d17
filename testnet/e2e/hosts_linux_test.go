package e2e

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/testnet/internal/lab"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

// configureHost runs a command on a host of the lab, with script as its input.
func configureHost(t *testing.T, hosts *lab.Lab, host int, script string, command ...string) {
	t.Helper()
	need.Programs(t, command[0])
	var out []byte
	var err error
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdin = strings.NewReader(script)
	require.NoError(t, hosts.Do(host, func() { out, err = cmd.CombinedOutput() }))
	require.NoError(t, err, "%s", out)
}

// startWithoutBootstrap starts a node of profile lan on each host. They share a secret, and meet by mDNS.
func startWithoutBootstrap(t *testing.T, hosts *lab.Lab) testNet {
	t.Helper()
	require.NoError(t, hosts.AllowMulticast(0))
	n := newFaultNet(t, hosts)
	for i, pn := range n.plan.Nodes {
		withSecret := func(cmd *exec.Cmd) error {
			cmd.Env = append(cmd.Environ(), "P2PNODE_NETWORK_SECRET=the passphrase of this fleet")
			return hosts.Start(i, cmd)
		}
		c, err := n.l.SpawnBy(withSecret, pn, nil, "--profile", node.ProfileLAN)
		require.NoError(t, err)
		n.plan.Nodes[i].ID, err = c.Ready(n.within(soon))
		require.NoError(t, err)
	}
	require.NoError(t, n.l.Save(n.plan))
	return n.testNet
}

// privateLab returns two hosts with private addresses, between which nodes prefer TCP.
func privateLab(t *testing.T) *lab.Lab {
	t.Helper()
	return withPrivateAddresses(t, newLab(t, 2))
}

// withPrivateAddresses gives the hosts the addresses from 172.31.5.11 on.
func withPrivateAddresses(t *testing.T, hosts *lab.Lab) *lab.Lab {
	t.Helper()
	for i := range hosts.Hosts() {
		ip := netip.AddrFrom4([4]byte{172, 31, 5, byte(11 + i)})
		configureHost(t, hosts, i, fmt.Sprintf("addr flush dev eth0 scope global\naddr add %s/24 dev eth0\n", ip), "ip", "-batch", "-")
	}
	return hosts
}

func TestHostsWithBridgesMeetWhenLinkComesUp(t *testing.T) {
	t.Parallel()
	hosts := privateLab(t)
	for i := range hosts.Hosts() {
		script := "link set eth0 down\n"
		for b := range 25 { // the hosts have 15 addresses in common
			script += fmt.Sprintf("link add br%d up type bridge\naddr add 172.17.%d.1/24 dev br%[1]d\n", b, b+10*i)
		}
		configureHost(t, hosts, i, script, "ip", "-batch", "-")
	}
	n := startWithoutBootstrap(t, hosts)
	for i := range hosts.Hosts() {
		configureHost(t, hosts, i, "link set eth0 up\n", "ip", "-batch", "-")
	}
	n.set("n1", "color", "teal")
	n.sees(n.within(soon), "n2", "color", "teal")
}

func TestNodesAvoidAndReportPathThatDropsLargePackets(t *testing.T) {
	t.Parallel()
	hosts := privateLab(t)
	n := startWithoutBootstrap(t, hosts)
	n.agree(n.within(soon))
	check, err := n.client("n1").Netcheck(n.within(soon), "")
	require.NoError(t, err)
	require.NotEqual(t, "path-mtu", check.Cause)

	for i := range hosts.Hosts() {
		configureHost(t, hosts, i, "table ip mtu {\nchain in { type filter hook input priority 0; ip length > 1420 drop; }\n}\n", "nft", "-f", "-")
	}
	value := strings.Repeat("x", 10_000)
	n.set("n1", "large", value)
	n.sees(n.within(soon), "n2", "large", value)
	check, err = n.client("n1").Netcheck(n.within(soon), "")
	require.NoError(t, err)
	require.Equal(t, "path-mtu", check.Cause)
	require.Contains(t, check.Causes[0].Detail, "172.31.5.12 has an MTU of about 1420 bytes")
}
