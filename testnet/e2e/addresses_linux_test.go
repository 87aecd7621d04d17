package e2e

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/lab"
)

// launch starts the node of a host with only the given flags, and returns when its API answers.
func (n *faultNet) launch(t *testing.T, host int, profile string, flags ...string) {
	t.Helper()
	pn := &n.plan.Nodes[host]
	onHost := openNodeOn(n.lab, host)
	_, err := n.l.SpawnBy(onHost, *pn, nil, append(flags, "--profile", profile)...)
	require.NoError(t, err)
	require.NoError(t, n.l.Save(n.plan))
	n.poll(n.within(soon), pn.Name+" to start", func() (any, bool) {
		status, err := n.client(pn.Name).Status(t.Context())
		pn.ID = status.Node.ID
		return err, err == nil
	})
	require.NoError(t, n.l.Save(n.plan))
}

// prints returns when the output of a command contains want.
func (n *faultNet) prints(name, want string, args ...string) {
	n.t.Helper()
	n.poll(n.within(soon), fmt.Sprint(name, args, " to print ", want), func() (any, bool) {
		out, _ := n.run(name, "", args...)
		return out, strings.Contains(out, want)
	})
}

// createInvite returns a token of n1 for two machines, and what the command prints beside it.
func (n *faultNet) createInvite(t *testing.T) (token, notes string) {
	t.Helper()
	var stderr strings.Builder
	cmd := command(t.Context(), n.l.Binary,
		"testnet", "exec", "--name", n.l.Name, "n1", "--", "p2pnode", "access", "invite", "--uses", "2")
	cmd.Env, cmd.Stderr = testnet.Environment("P2PNODE_TESTNET_DIR="+n.l.Root), &stderr
	out, err := cmd.Output()
	require.NoError(t, err, &stderr)
	return strings.TrimSpace(string(out)), stderr.String()
}

func (n *faultNet) offerWeb(t *testing.T, name string) {
	t.Helper()
	_, err := n.client(name).RegisterService(n.within(soon), "web", api.ServiceRegistration{Port: 80})
	require.NoError(t, err)
}

// The default routes lead away from the members, as on VirtualBox guests, and one host holds a floating IP.
func TestNodesAreListedUnderTheAddressThatMembersReach(t *testing.T) {
	t.Parallel()
	hosts := newLab(t, 3)
	for i := range hosts.Hosts() {
		script := fmt.Sprintf("addr del %s/16 dev eth0\naddr add 192.168.56.1%d/24 dev eth0\n", hosts.Addr(i), i)
		configureHost(t, hosts, i, script+"route replace default via 10.0.2.2\n", "ip", "-batch", "-")
	}
	configureHost(t, hosts, 1, "addr add 192.168.56.2/24 dev eth0\n", "ip", "-batch", "-")
	n := newFaultNet(t, hosts)
	n.launch(t, 0, node.ProfileLAN, "--private")
	token, notes := n.createInvite(t)
	require.Contains(t, notes, "192.168.56.10:4747")
	require.NotContains(t, notes, "172.17.0.1")
	n.launch(t, 1, node.ProfileLAN, "--invite", token)
	n.launch(t, 2, node.ProfileLAN, "--invite", token, "--node-address", "wg0")
	n.agree(n.within(soon))
	for _, name := range n.names() {
		n.offerWeb(t, name)
	}
	n.prints("n3", `network.address = "wg0" matches no`, "health")
	n.prints("n1", "failing", "service", "ls")

	configureHost(t, hosts, 2, "link add wg0 up type bridge\naddr add 10.8.0.1/24 dev wg0\n", "ip", "-batch", "-")
	for _, ip := range []string{"192.168.56.10", "192.168.56.11", "10.8.0.1"} {
		n.prints("n2", ip+":80", "service", "ls", "web", "--healthy", "-q")
		n.prints("n2", ip+":4747", "members")
	}
}

func TestJoinToACloudMachineExplainsItself(t *testing.T) {
	t.Parallel()
	hosts := newLab(t, 2, lab.Forwarded)
	n := newFaultNet(t, hosts)
	n.plan.Nodes[0], n.plan.Nodes[2] = n.plan.Nodes[2], n.plan.Nodes[0] // n1 is behind the NAT
	inside, outside := hosts.OwnAddr(2).String()+":4747", hosts.Addr(2).String()+":4747"
	n.launch(t, 2, node.ProfileLAN, "--private")
	token, notes := n.createInvite(t)
	require.Contains(t, notes, "none is public")

	n.launch(t, 1, node.ProfileLAN, "--invite", token)
	n.prints("n2", "tried "+inside, "status")
	n.prints("n2", `"code":"syncing"`, "state", "set", "k", "v", "--json") // no member has refused it
	c, _ := n.check(t, "n2")
	require.Contains(t, c.Verdict, "reached no member")

	n.launch(t, 0, node.ProfileLAN, "--invite", token, "--bootstrap", outside)
	n.prints("n1", "n3", "members")
	c, exit := n.check(t, "n1")
	require.Equal(t, "unadvertised-address", c.Cause)
	require.Contains(t, c.ToDo, "--announce-add "+outside)
	require.Zero(t, exit)
}

func TestWANNodeWithoutPublicAddress(t *testing.T) {
	t.Parallel()
	n := newFaultNet(t, privateLab(t))
	n.launch(t, 0, node.ProfileWAN, "--private")
	token, notes := n.createInvite(t)
	require.Contains(t, notes, "warning: the token has no address")
	n.launch(t, 1, node.ProfileWAN, "--invite", token, "--bootstrap", "172.31.5.11", "--node-address", "172.31.0.0/16")
	n.agree(n.within(soon))
	n.offerWeb(t, "n1")
	n.offerWeb(t, "n2")
	n.prints("n2", "failing", "service", "ls")
	n.prints("n1", "172.31.5.12:80", "service", "ls", "web", "--healthy", "-q")
}

func TestWANServerSendsNothingToPrivateAddressesOfOthers(t *testing.T) {
	t.Parallel()
	const rules = "table ip scan {\nchain out { type filter hook output priority 0; " +
		"oifname eth0 ip daddr { 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16 } counter; }\n}\n"
	hosts := newLab(t, 1, lab.Cone)
	configureHost(t, hosts, 0, rules, "nft", "-f", "-")
	n := newFaultNet(t, hosts)
	n.launch(t, 0, node.ProfileWAN)
	n.launch(t, 1, node.ProfileLAN, "--bootstrap", hosts.Addr(0).String())
	n.agree(n.within(soon))
	n.run("n2", "", "stop")
	c, _ := n.check(t, "n1", "--peer", "n2")
	require.Empty(t, c.Peer.Path)
	require.True(t, slices.ContainsFunc(c.Dials, func(d node.Dial) bool { return strings.Contains(d.Addr, "192.168.") }))

	var counted []byte
	var err error
	require.NoError(t, hosts.Do(0, func() { counted, err = exec.Command("nft", "list", "ruleset").Output() }))
	require.NoError(t, err)
	require.Contains(t, string(counted), "packets 0 ")
}
