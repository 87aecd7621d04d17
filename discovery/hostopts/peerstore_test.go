package hostopts

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

// leave updates the address TTLs of p as identify does when the last connection to a peer closes.
func leave(ps peerstore.Peerstore, p peer.ID) {
	addrs := ps.Addrs(p)
	ps.UpdateAddrs(p, peerstore.ConnectedAddrTTL, peerstore.TempAddrTTL)
	ps.AddAddrs(p, addrs, peerstore.RecentlyConnectedAddrTTL)
	ps.UpdateAddrs(p, peerstore.TempAddrTTL, 0)
}

func TestPeerstoreForgetsLongDisconnectedPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ps, err := newPeerstore()
		require.NoError(t, err)
		defer ps.Close()
		certified, ok := peerstore.GetCertifiedAddrBook(ps)
		require.True(t, ok)
		for range 10 {
			key, _, err := crypto.GenerateEd25519Key(nil)
			require.NoError(t, err)
			id, err := peer.IDFromPrivateKey(key)
			require.NoError(t, err)
			var addrs []multiaddr.Multiaddr
			for port := range 10 {
				addrs = append(addrs, multiaddr.StringCast(fmt.Sprintf("/ip4/192.0.2.1/tcp/%d", 1+port)))
			}
			signed, err := record.Seal(&peer.PeerRecord{PeerID: id, Addrs: addrs[:5], Seq: 1}, key)
			require.NoError(t, err)
			_, err = certified.ConsumePeerRecord(signed, peerstore.ConnectedAddrTTL)
			require.NoError(t, err)
			ps.AddAddrs(id, addrs, peerstore.ConnectedAddrTTL)
			time.Sleep(time.Hour)
			require.Len(t, ps.Addrs(id), 10, "those of a connection stay")

			leave(ps, id)
			require.Len(t, ps.Addrs(id), 10)
			require.NotNil(t, certified.GetPeerRecord(id))
			time.Sleep(peerstore.RecentlyConnectedAddrTTL / 2)
			require.Len(t, ps.Addrs(id), 10, "it may come back")
		}
		require.NotEmpty(t, ps.PeersWithAddrs())
		time.Sleep(peerstore.RecentlyConnectedAddrTTL + 2*time.Minute)
		require.Empty(t, ps.PeersWithAddrs())
		ps.AddAddrs("next", []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/192.0.2.1/tcp/1")}, peerstore.TempAddrTTL)
		require.Equal(t, []peer.ID{"next"}, ps.(boundedPeerstore).expiring.Keys())
	})
}

func TestPeerstoreSizeIsBounded(t *testing.T) {
	ps, err := newPeerstore()
	require.NoError(t, err)
	defer ps.Close()
	var addrs []multiaddr.Multiaddr
	for port := range 2 * maxPeerAddrs {
		addrs = append(addrs, multiaddr.StringCast(fmt.Sprintf("/ip4/192.0.2.1/tcp/%d", 1+port)))
	}
	ps.AddAddrs("connected", addrs[:1], peerstore.ConnectedAddrTTL)
	ps.AddAddrs("in the DHT's table", addrs[:1], peerstore.RecentlyConnectedAddrTTL)
	for i := range 2 * maxAddrs / maxPeerAddrs {
		id := peer.ID(fmt.Sprint(i))
		ps.AddAddrs(id, addrs, peerstore.RecentlyConnectedAddrTTL)
		require.Len(t, ps.Addrs(id), maxPeerAddrs, "there is room for whoever is next")
		ps.UpdateAddrs("in the DHT's table", peerstore.RecentlyConnectedAddrTTL, peerstore.RecentlyConnectedAddrTTL)
	}
	known := 0
	for _, id := range ps.PeersWithAddrs() {
		known += len(ps.Addrs(id))
	}
	require.LessOrEqual(t, known, maxAddrs)
	require.Len(t, ps.Addrs("in the DHT's table"), 1)
	leave(ps, "connected")
	require.Len(t, ps.Addrs("connected"), 1, "it may come back")
}

func TestPeerstoreKeepsRealAddressAmongBridges(t *testing.T) {
	ps, err := newPeerstore()
	require.NoError(t, err)
	defer ps.Close()
	all := bothTransports("172.31.5.11")
	for i := range 60 {
		all = append(all, bothTransports(fmt.Sprintf("172.17.%d.1", i))...)
	}
	ps.AddAddrs("peer", all, peerstore.ConnectedAddrTTL)
	ps.UpdateAddrs("peer", peerstore.ConnectedAddrTTL, peerstore.TempAddrTTL)
	require.Subset(t, ps.Addrs("peer"), all[:2])
}
