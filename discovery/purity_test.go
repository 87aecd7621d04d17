package discovery

import (
	"testing"

	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

// The candidate table, the view and the selection of neighbours must be pure. They may use libp2p's peer and address
// types.
func TestCandidateTableIsPure(t *testing.T) {
	puretest.CheckFiles(t, []string{"github.com/libp2p/go-libp2p/core/peer", "github.com/multiformats/go-multiaddr", "net/netip",
		"github.com/p2pnode/p2pnode/discovery/conns"}, "candidates.go", "netgroup.go", "sampler.go", "selection.go", "view.go")
}
