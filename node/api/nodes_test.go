package api_test

// This file holds the nodes that the tests serve. They run in memory, and listen only on loopback.

import (
	"context"
	"crypto/sha256"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

// patience bounds every wait for a state. It expires only if a test fails.
const patience = time.Minute

// idleNode is created but never run, and shared by the tests that need only a server. Its reads and writes would block.
// Unlike a running node, it can be served in a synctest bubble.
var idleNode *node.Node

// testPeer returns the nth peer ID of a fixed sequence of Ed25519 identities.
func testPeer(n byte) peer.ID {
	return replica.PeerOf(gossipstate.ID(sha256.Sum256([]byte{n})))
}

// labConfig configures a node of the network lab. It does not work on jobs, so they stay as they were submitted.
func labConfig(name string) node.Config {
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.Node.Name, cfg.Work.Enabled = name, false
	cfg.Network.Name, cfg.Network.Topics = "lab", []string{"main", "extra"}
	cfg.Network.Listen = []string{"/ip4/127.0.0.1/tcp/0"}
	cfg.Membership.SuspicionMin = patience / 2 // a busy machine must not make a member dead
	return cfg
}

// labNode runs a node without peers until the test ends. It returns once the node is current on all its topics.
func labNode(t *testing.T, name string, configure ...func(*node.Config)) *node.Node {
	t.Helper()
	cfg := labConfig(name)
	for _, f := range configure {
		f(&cfg)
	}
	n, err := node.Start(patiently(t), cfg, node.Options{Version: "0.1.0"})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	await(t, name+" is current", func() bool { return isCurrent(n) })
	return n
}

// joinedNode is labNode for a node that joins first. It returns once first knows its name, and both are current.
func joinedNode(t *testing.T, first *node.Node, name string, configure ...func(*node.Config)) *node.Node {
	t.Helper()
	n := labNode(t, name, configure...)
	require.NoError(t, n.Join(t.Context(), first.Addrs()...))
	await(t, name+" has joined", func() bool { return memberNamed(t, first, name).ID != "" && isCurrent(first) && isCurrent(n) })
	return n
}

func isCurrent(n *node.Node) bool {
	return !slices.ContainsFunc(n.Replica().Contacts(), func(c replica.Contact) bool { return c.State != replica.ContactCurrent })
}

// memberNamed returns what n knows of a member, or the zero Member.
func memberNamed(t *testing.T, n *node.Node, name string) replica.Member {
	members, _ := n.Replica().Members(t.Context()) // it fails only after the test
	if i := slices.IndexFunc(members, func(m replica.Member) bool { return m.Name == name }); i >= 0 {
		return members[i]
	}
	return replica.Member{}
}

// await blocks until reached returns true.
func await(t *testing.T, state string, reached func() bool) {
	t.Helper()
	require.Eventually(t, reached, patience, 5*time.Millisecond, state)
}

// patiently returns a context that ends after patience, or with the test.
func patiently(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}
