package testnet

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
)

// The bootstrap node is gone for good, and all other nodes restart. They must find each other through their peer
// caches.
func TestNodesFindEachOtherWithoutTheirBootstrap(t *testing.T) {
	t.Parallel()
	n := upLANOf(t, node.ProfileWAN, 11)
	_, err := Kill(t.Context(), n.o, "n1")
	require.NoError(t, err)
	running, err := n.l.processes()
	require.NoError(t, err)
	_, err = stop(t.Context(), leaveGrace, running)
	require.NoError(t, err)

	p, err := n.l.load()
	require.NoError(t, err)
	began := time.Now()
	for i := range p.Nodes {
		if i > 0 {
			_, err := n.spawn(p, i)
			require.NoError(t, err)
		}
	}
	_, err = n.l.converge(n.within(2*time.Minute), plan{Nodes: p.Nodes[1:]}, nil)
	require.NoError(t, err)
	t.Logf("10 nodes are one network %v after the first has started again", time.Since(began))
}
