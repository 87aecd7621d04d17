package p2phost

import (
	"reflect"
	"testing"
	"testing/synctest"
	"unsafe"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

// Otherwise a node's memory would grow with every peer that it has ever met.
func TestGossipsubStoresNoAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, err := libp2p.New(libp2p.NoListenAddrs, libp2p.NoTransports)
		require.NoError(t, err)
		defer h.Close()
		gossip, err := pubsub.NewGossipSub(t.Context(), PubsubHost{h})
		require.NoError(t, err)
		identified, err := h.EventBus().Emitter(new(event.EvtPeerIdentificationCompleted))
		require.NoError(t, err)
		defer identified.Close()
		synctest.Wait() // gossipsub listens

		key, _, err := crypto.GenerateEd25519Key(nil)
		require.NoError(t, err)
		id, err := peer.IDFromPrivateKey(key)
		require.NoError(t, err)
		addrs := []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/192.0.2.1/tcp/1")}
		signed, err := record.Seal(&peer.PeerRecord{PeerID: id, Addrs: addrs, Seq: 1}, key)
		require.NoError(t, err)
		require.NoError(t, identified.Emit(event.EvtPeerIdentificationCompleted{Peer: id, SignedPeerRecord: signed}))
		synctest.Wait()
		require.Empty(t, addressesOf(gossip).PeersWithAddrs())
	})
}

// addressesOf returns gossipsub's private address book.
func addressesOf(gossip *pubsub.PubSub) peerstore.AddrBook {
	book := reflect.ValueOf(gossip).Elem().FieldByName("rt").Elem().Elem().FieldByName("cab")
	return reflect.NewAt(book.Type(), unsafe.Pointer(book.UnsafeAddr())).Elem().Interface().(peerstore.AddrBook)
}
