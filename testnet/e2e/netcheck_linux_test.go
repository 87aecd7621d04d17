package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/lab"
)

// faultNet is a lab in which node nX, with the profile wan, is started on demand on host X-1, each with its own network
// problem.
type faultNet struct {
	testNet
	lab  *lab.Lab
	plan testnet.Plan
}

func newFaultNet(t *testing.T, hosts *lab.Lab) *faultNet {
	t.Helper()
	planned, p := planLab(t, hosts)
	n := &faultNet{planned, hosts, p}
	t.Cleanup(func() {
		if t.Failed() {
			n.dump()
		}
	})
	return n
}

// start starts the node on a host, waits until it is ready, and returns its name.
func (n *faultNet) start(t *testing.T, host int, bootstrap []string, flags ...string) (name string) {
	t.Helper()
	return n.awaitReady(t, host, n.spawn(t, host, bootstrap, flags...))
}

func (n *faultNet) spawn(t *testing.T, host int, bootstrap []string, flags ...string) *testnet.Child {
	t.Helper()
	onHost := openNodeOn(n.lab, host)
	c, err := n.l.SpawnBy(onHost, n.plan.Nodes[host], bootstrap, append(flags, "--profile", "wan")...)
	require.NoError(t, err)
	return c
}

func (n *faultNet) awaitReady(t *testing.T, host int, c *testnet.Child) (name string) {
	t.Helper()
	id, err := c.Ready(n.within(time.Minute))
	require.NoError(t, err)
	n.plan.Nodes[host].ID = id
	require.NoError(t, n.l.Save(n.plan))
	return c.Name
}

// settings writes text as the config.toml of a host's node.
func (n *faultNet) settings(t *testing.T, host int, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(filepath.Join(n.l.Home(n.plan.Nodes[host].Name), "config.toml"), []byte(text), 0o600))
}

// addresses returns the addresses of the node on a public host.
func (n *faultNet) addresses(host int) (addrs []string) {
	for _, transport := range []string{"udp/%d/quic-v1", "tcp/%d"} {
		addrs = append(addrs, fmt.Sprintf("/ip4/%s/"+transport+"/p2p/%s", n.lab.Addr(host), labPort, n.plan.Nodes[host].ID))
	}
	return addrs
}

// check runs `p2pnode netcheck --json` against a node.
func (n *faultNet) check(t *testing.T, name string, args ...string) (c node.Netcheck, exit int) {
	t.Helper()
	out, exit := n.run(name, "", append([]string{"netcheck", "--json"}, args...)...)
	require.NoError(t, json.Unmarshal([]byte(out), &c), out)
	t.Logf("%q, exit code %d: %s; to do: %s", c.Cause, exit, c.Verdict, c.ToDo)
	return c, exit
}

// placed waits until a node has a relay reservation, and returns its name.
func (n *faultNet) placed(t *testing.T, name string) string {
	t.Helper()
	n.until(n.within(soon), name, "a place at a relay", func(s api.Status) bool {
		return slices.ContainsFunc(s.Counters, func(m api.Metric) bool { return m.Name == "p2pnode_relay_places" && m.Value > 0 })
	})
	return name
}

// shut installs a firewall on a host that admits only packets of outbound connections.
func (n *faultNet) shut(t *testing.T, host int) {
	t.Helper()
	cmd := exec.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(`
table inet firewall {
	chain in {
		type filter hook input priority filter
		iifname eth0 ct state new drop
	}
}
`)
	require.NoError(t, n.lab.Start(host, cmd))
	require.NoError(t, cmd.Wait())
}

// The hosts of TestNetcheckNamesTheCause: public ones, then those behind NATs.
const (
	hostRelay = iota // this one and the next are the bootstrap peers of all but hostCone
	hostOther
	hostWell
	hostShut
	hostAnnounce
	hostFull // a relay with room for one reservation, and a separate bootstrap peer
	hostFiller
	hostClock
	hostBlocked
	hostSymmetric
	hostCone

	hostsPublic = hostBlocked
)

func TestNetcheckNamesTheCause(t *testing.T) {
	t.Parallel()
	n := newFaultNet(t, newLab(t, hostsPublic, lab.Blocked, lab.Symmetric, lab.Cone))
	n.start(t, hostRelay, nil, "--relay-service")
	other := n.start(t, hostOther, n.addresses(hostRelay))
	known := append(n.addresses(hostRelay), n.addresses(hostOther)...)

	t.Run("nothing is wrong", func(t *testing.T) {
		c, exit := n.check(t, n.start(t, hostWell, known))
		require.Empty(t, c.Causes)
		require.Equal(t, node.CheckOK, c.Status)
		require.Zero(t, exit)
	})
	t.Run("UDP is blocked", func(t *testing.T) {
		c, exit := n.check(t, n.placed(t, n.start(t, hostBlocked, known)))
		require.Equal(t, "udp-blocked", c.Cause)
		require.Zero(t, exit, "it is reached through the relay")
	})
	t.Run("inbound connections are blocked", func(t *testing.T) {
		n.shut(t, hostShut)
		c, _ := n.check(t, n.start(t, hostShut, known)) // exits with 0 once it has a relay reservation
		require.Equal(t, "inbound-blocked", c.Cause)
	})
	t.Run("the NAT is symmetric", func(t *testing.T) {
		name := n.placed(t, n.start(t, hostSymmetric, known))
		c, exit := n.check(t, name)
		require.Equal(t, "symmetric-nat", c.Cause)
		require.Zero(t, exit)
		c, _ = n.check(t, name, "--peer", other)
		require.Equal(t, "direct", c.Peer.Path)
		require.Equal(t, "this node can connect to the peer, but the peer cannot connect to this node", c.Verdict)
	})
	t.Run("the announced address is wrong", func(t *testing.T) {
		c, exit := n.check(t, n.start(t, hostAnnounce, known, "--announce", "/ip4/11.0.99.99/udp/4747/quic-v1"))
		require.Equal(t, "wrong-announce", c.Cause)
		require.Equal(t, node.ExitCheck, exit)
	})
	t.Run("the relay is full", func(t *testing.T) {
		n.settings(t, hostFull, "[network]\nmax_peers = 1\nlow_peers = 1\n")
		n.start(t, hostFull, nil, "--relay-service")
		n.settings(t, hostFiller, "[network]\nrelay = \"only\"\n")
		n.placed(t, n.start(t, hostFiller, n.addresses(hostFull)))
		c, exit := n.check(t, n.start(t, hostCone, n.addresses(hostFull)))
		require.Equal(t, "relay-full", c.Cause)
		require.Equal(t, node.ExitCheck, exit)
	})
	t.Run("the clock is an hour ahead", func(t *testing.T) {
		if os.Getenv(clocksEnv) == "" {
			t.Skipf("compiles all of p2pnode with another package time, which takes minutes: set %s=1", clocksEnv)
		}
		right := n.l.Binary
		defer func() { n.l.Binary = right }()
		n.l.Binary = wrongClocks(t, checkoutRoot)
		require.NoError(t, writeFile(filepath.Join(n.l.Home(n.plan.Nodes[hostClock].Name), "clock"), []byte("3600")))
		name := n.start(t, hostClock, known)
		n.l.Binary = right
		c, exit := n.check(t, name)
		require.Equal(t, "clock-skew", c.Cause)
		require.InDelta(t, 3600, *c.Clock, 5)
		require.Zero(t, exit)
	})
}
