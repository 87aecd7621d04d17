package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/testnet"
)

// The bootstrap node is gone for good, and all other nodes restart. They must find each other through their peer
// caches.
func TestNodesFindEachOtherWithoutTheirBootstrap(t *testing.T) {
	t.Parallel()
	n := upLANOf(t, node.ProfileWAN, 11)
	_, err := testnet.Kill(t.Context(), n.o, "n1")
	require.NoError(t, err)
	for _, name := range n.names()[1:] {
		n.terminate(name)
	}

	p, err := n.l.Load()
	require.NoError(t, err)
	began := time.Now()
	for i := range p.Nodes {
		if i > 0 {
			_, err := n.spawn(p, i)
			require.NoError(t, err)
		}
	}
	_, err = n.l.Converge(n.within(2*time.Minute), testnet.Plan{Nodes: p.Nodes[1:]}, nil)
	require.NoError(t, err)
	t.Logf("10 nodes are one network %v after the first has started again", time.Since(began))
}
