package testnet

import (
	"os/exec"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
)

// On loopback no node needs a secret, so this network runs on a LAN. Its nodes have joined by plain addresses.
func TestCompatRollingUpgradeOnALANNeedsNoSetting(t *testing.T) {
	t.Parallel()
	const members = 3
	onLAN := regexp.MustCompile(`/ip4/172\.31\.\S+`)
	n := newFaultNet(t, withPrivateAddresses(t, newLab(t, members+1)))
	start := func(host int, l layout, flags ...string) {
		onHost := func(cmd *exec.Cmd) error { return n.lab.Start(host, cmd) }
		c, err := l.spawnBy(onHost, n.plan.Nodes[host], nil, append(flags, "--profile", node.ProfileLAN)...)
		require.NoError(t, err)
		n.awaitReady(t, host, c)
	}
	exchange := func(value string, nodes []planned) {
		for _, writer := range nodes {
			n.set(writer.Name, writer.Name, value)
			for _, reader := range nodes {
				n.sees(n.within(soon), reader.Name, writer.Name, value)
			}
		}
	}
	released, flags := n.using(latestBinary(t)).l, make([][]string, members)
	for host := range members {
		start(host, released, flags[host]...)
		if host+1 < members {
			address := onLAN.FindString(n.using(released.binary).cli(n.plan.Nodes[host].Name, "id", "--addrs"))
			flags[host+1] = []string{"--bootstrap", address}
		}
	}
	exchange("released", n.plan.Nodes[:members])
	for _, host := range []int{0, 2, 1} { // the first two do not name each other
		n.cli(n.plan.Nodes[host].Name, "stop")
		start(host, n.l, flags[host]...)
		exchange("upgraded "+n.plan.Nodes[host].Name, n.plan.Nodes[:members])
	}

	address := onLAN.FindString(n.cli("n3", "id", "--addrs"))
	require.Contains(t, address, "/p2psec1_")
	start(members, n.l, "--bootstrap", address)
	exchange("joined", n.plan.Nodes)
}
