package e2e

// On loopback no node needs a secret, so the networks of this file run on hosts of their own.

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/lab"
)

// upgradedMembers is the size of a network before its upgrade. One more host has the node that joins afterwards.
const upgradedMembers = 3

// hostedUpgrade is a network that is upgraded one node at a time, with the same flags for both versions.
type hostedUpgrade struct {
	*faultNet
	common []string
	flags  [upgradedMembers][]string
}

func newHostedUpgrade(t *testing.T, hosts *lab.Lab, flags ...string) *hostedUpgrade {
	return &hostedUpgrade{faultNet: newFaultNet(t, hosts), common: flags}
}

func (n *hostedUpgrade) spawnOn(t *testing.T, host int, l testnet.Layout, flags ...string) *testnet.Child {
	t.Helper()
	onHost := func(cmd *exec.Cmd) error { return n.lab.Start(host, cmd) }
	c, err := l.SpawnBy(onHost, n.plan.Nodes[host], nil, slices.Concat(n.common, flags)...)
	require.NoError(t, err)
	return c
}

func (n *hostedUpgrade) launch(t *testing.T, host int, l testnet.Layout, flags ...string) {
	t.Helper()
	n.awaitReady(t, host, n.spawnOn(t, host, l, flags...))
}

// printed returns an address that a member prints for other machines.
func printed(by testNet, name string) string {
	return regexp.MustCompile(`/ip4/(172\.31|11)\.\S+`).FindString(by.cli(name, "id", "--addrs"))
}

// exchange has each node write value, and waits until all hold it.
func (n *hostedUpgrade) exchange(value string, nodes []testnet.PlannedNode) {
	for _, writer := range nodes {
		n.set(writer.Name, writer.Name, value)
		for _, reader := range nodes {
			n.sees(n.within(soon), reader.Name, writer.Name, value)
		}
	}
}

// startChain starts the members on the release, each with the address of the one before it.
func (n *hostedUpgrade) startChain(t *testing.T) {
	released := n.using(latestBinary(t))
	for host := range upgradedMembers {
		if host > 0 {
			n.flags[host] = []string{"--bootstrap", printed(released, n.plan.Nodes[host-1].Name)}
		}
		n.launch(t, host, released.l, n.flags[host]...)
	}
}

// upgrade replaces the members one at a time, and requires that the network then has the given mode of access.
func (n *hostedUpgrade) upgrade(t *testing.T, mode string) {
	members := n.plan.Nodes[:upgradedMembers]
	n.exchange("released", members)
	for _, host := range []int{0, 2, 1} { // in a chain, the first two do not name each other
		n.cli(members[host].Name, "stop")
		n.launch(t, host, n.l, n.flags[host]...)
		n.exchange("upgraded "+members[host].Name, members)
	}
	for _, member := range members {
		var access struct{ Mode string }
		require.NoError(t, json.Unmarshal([]byte(n.cli(member.Name, "access", "ls", "--json")), &access))
		require.Equal(t, mode, access.Mode, member.Name)
	}
}

func (n *hostedUpgrade) join(t *testing.T, address string) {
	n.launch(t, upgradedMembers, n.l, "--bootstrap", address)
	n.exchange("joined", n.plan.Nodes)
}

func TestCompatRollingUpgradeOnALANNeedsNoSetting(t *testing.T) {
	t.Parallel()
	n := newHostedUpgrade(t, withPrivateAddresses(t, newLab(t, upgradedMembers+1)), "--profile", node.ProfileLAN)
	n.startChain(t)
	n.upgrade(t, "unlisted")
	address := printed(n.testNet, "n3")
	require.Contains(t, address, "/p2psec1_")
	n.join(t, address)
}

// Each member names all, without a secret.
func TestCompatRollingUpgradeAcrossTheInternetNeedsNoSetting(t *testing.T) {
	t.Parallel()
	n := newHostedUpgrade(t, newLab(t, upgradedMembers+1), "--profile", node.ProfileWAN)
	var all []string
	for host := range upgradedMembers {
		all = append(all, "--bootstrap", fmt.Sprint(n.lab.OwnAddr(host), ":", labPort))
	}
	var started []*testnet.Child
	for host := range upgradedMembers {
		n.flags[host] = all
		started = append(started, n.spawnOn(t, host, n.using(latestBinary(t)).l, all...))
	}
	for host, c := range started {
		n.awaitReady(t, host, c)
	}
	n.upgrade(t, "unlisted")
	n.join(t, printed(n.testNet, "n3"))
}

func TestCompatRollingUpgradeKeepsAnOpenNetworkOpen(t *testing.T) {
	t.Parallel()
	n := newHostedUpgrade(t, newLab(t, upgradedMembers+1), "--profile", node.ProfileWAN, "--open")
	n.startChain(t)
	n.upgrade(t, "open")
	n.common = []string{"--profile", node.ProfileWAN}
	n.join(t, fmt.Sprint(n.lab.OwnAddr(2), ":", labPort))
}
