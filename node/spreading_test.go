package node

// This file tests what a node reports about the push trees.

import (
	"crypto/rand"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/testnet/testkit/globe"
)

// check returns the health check with the given name, or the zero value.
func (n *running) check(t *testing.T, name string) Check {
	for _, c := range n.Health(t.Context()) {
		if c.Name == name {
			return c
		}
	}
	return Check{}
}

func (n *running) avoidedPeers() []peer.ID {
	avoided := slices.DeleteFunc(n.Peers(), func(p Peer) bool { return !p.Avoided })
	return convert(avoided, func(p Peer) peer.ID { return p.ID })
}

func TestLeafWarnsOfItsUplinkAndListsTheAvoidedPeersUntilItEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const fastNodes = 5
		w := newWorldNetwork(t, worldOptions{nodes: fastNodes, sites: globe.MaxSites, profile: ProfileLocal, seed: 1})
		w.startNodes()
		w.options.bitsPerSecond = 500_000
		slow := w.startNode(fastNodes, w.bootstrap())
		time.Sleep(time.Minute)
		require.Len(t, slow.Peers(), fastNodes)
		require.Zero(t, slow.check(t, "uplink"))
		require.Empty(t, slow.avoidedPeers())

		for i := range 100 { // one copy takes a third of the uplink
			value := make([]byte, 4000)
			_, _ = rand.Read(value)
			_, err := slow.topic(t).Set(t.Context(), fmt.Sprint("reading/", i), value, replica.WriteOptions{})
			require.NoError(t, err)
			time.Sleep(200 * time.Millisecond)
		}
		warning := slow.check(t, "uplink")
		require.Equal(t, CheckWarn, warning.Status)
		require.Contains(t, warning.Detail, codeSlowUplink)
		require.Contains(t, warning.Hint, "write less")
		avoided := slow.avoidedPeers()
		require.Len(t, avoided, fastNodes-1, "all peers but the one through which it sends")
		for _, fast := range w.nodes {
			require.Zero(t, fast.check(t, "uplink"))
			require.Equal(t, slices.Contains(avoided, fast.Info().ID), slices.Contains(fast.avoidedPeers(), slow.Info().ID), "both ends agree")
		}

		time.Sleep(11 * time.Minute)
		require.Zero(t, slow.check(t, "uplink"))
	})
}

func TestPeersOfADistantNetworkIncludeShortcuts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorldNetwork(t, worldOptions{nodes: 12, sites: globe.MaxSites, profile: ProfileLocal, seed: 1})
		w.startNodes()
		time.Sleep(time.Minute)
		count := map[bool]int{}
		for _, n := range w.nodes {
			for _, p := range n.Peers() {
				count[p.Shortcut]++
			}
		}
		require.Positive(t, count[true], "shortcuts")
		require.Positive(t, count[false], "other connections")
	})
}
