package p2phost

import (
	"testing"

	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/stretchr/testify/require"
)

func TestNetworkFilterDetectsOtherNetworksAndIgnoresOtherApps(t *testing.T) {
	s := &NetworkFilter{network: "lab"}
	for name, c := range map[string]struct {
		protocols []string
		network   string
		foreign   bool
	}{
		"a node of this network":      {[]string{"/p2pnode/lab/sync/1.0.0", "/ipfs/ping/1.0.0"}, "", false},
		"a node of another network":   {[]string{"/p2pnode/test/sync/1.0.0", "/p2pnode/test/kad/1.0.0"}, "test", true},
		"a node of both":              {[]string{"/p2pnode/test/sync/1.0.0", "/p2pnode/lab/kad/1.0.0"}, "", false},
		"another libp2p app":          {[]string{"/ipfs/ping/1.0.0", "/meshsub/1.1.0"}, "", false},
		"a network with a like start": {[]string{"/p2pnode/lab2/sync/1.0.0"}, "lab2", true},
	} {
		t.Run(name, func(t *testing.T) {
			network, foreign := s.otherNetwork(protocols(c.protocols))
			require.Equal(t, c.foreign, foreign)
			require.Equal(t, c.network, network)
		})
	}
}

func protocols(ids []string) []protocol.ID {
	all := make([]protocol.ID, len(ids))
	for i, id := range ids {
		all[i] = protocol.ID(id)
	}
	return all
}
