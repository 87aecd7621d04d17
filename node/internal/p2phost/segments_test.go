package p2phost

import (
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/host/peerstore/pstoremem"
	"github.com/libp2p/go-libp2p/p2p/net/connmgr"
	"github.com/stretchr/testify/require"
)

func TestPreallocatedSegmentsNeedNoExtraAllocationForFirstPeer(t *testing.T) {
	connections, err := connmgr.NewConnManager(1, 2)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, connections.Close()) })
	known, err := pstoremem.NewPeerstore()
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, known.Close()) })
	require.NoError(t, PreallocateSegments(connections.Notifee(), known))

	visits := func(prefix string) float64 {
		last := 0
		return testing.AllocsPerRun(segments-1, func() { // AllocsPerRun adds one warm-up run
			p := peer.ID(prefix + string([]byte{byte(last)}))
			last++
			require.NoError(t, known.SetProtocols(p, "/a"))
			known.RemovePeer(p)
			connections.Notifee().Connected(nil, stubConn{p: p})
			connections.Notifee().Disconnected(nil, stubConn{p: p})
		})
	}
	first, next := visits("first"), visits("next")
	require.Equal(t, next, first, "allocations")
}
