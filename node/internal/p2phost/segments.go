// This file holds the preallocation of libp2p's sharded peer maps.

package p2phost

import (
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
)

// segments is the number of maps into which libp2p's connection manager and peerstore shard peers, by the last byte of the
// id.
const segments = 256

// PreallocateSegments makes these maps allocate their memory now, contiguously. They never free it, so if they were
// allocated one by one during a flood of short-lived peers, each would pin an otherwise free page. Such a flood left a node
// 3 MiB larger (measured).
func PreallocateSegments(connections network.Notifiee, known peerstore.Peerstore) error {
	for last := range segments {
		p := peer.ID([]byte{byte(last)})
		if err := known.SetProtocols(p); err != nil {
			return err
		}
		known.RemovePeer(p)
		connections.Connected(nil, stubConn{p: p})
		connections.Disconnected(nil, stubConn{p: p})
	}
	return nil
}

// stubConn implements just enough of a connection for the connection manager's notifications.
type stubConn struct {
	network.Conn
	p peer.ID
}

func (c stubConn) RemotePeer() peer.ID { return c.p }
