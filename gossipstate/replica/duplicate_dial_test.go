package replica

import (
	"context"
	"testing"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/transport"
	libp2pquic "github.com/libp2p/go-libp2p/p2p/transport/quic"
	"github.com/libp2p/go-libp2p/p2p/transport/quicreuse"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/probe"
)

// lateDialer returns from a dial only when the listener has closed the connection, as can happen on a busy machine.
type lateDialer struct{ transport.Transport }

func newLateDialer(key crypto.PrivKey, conns *quicreuse.ConnManager) (transport.Transport, error) {
	inner, err := libp2pquic.NewTransport(key, conns, nil, nil, nil)
	return lateDialer{inner}, err
}

func (d lateDialer) Dial(ctx context.Context, addr multiaddr.Multiaddr, p peer.ID) (transport.CapableConn, error) {
	conn, err := d.Transport.Dial(ctx, addr, p)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	_, err = conn.AcceptStream()
	return nil, err
}

func TestRefusalDuringAQUICDialProvesADuplicateIdentity(t *testing.T) {
	clone, err := libp2p.New(libp2p.Transport(newLateDialer), libp2p.NoListenAddrs)
	require.NoError(t, err)
	defer clone.Close()
	original, err := libp2p.New(
		libp2p.Identity(clone.Peerstore().PrivKey(clone.ID())),
		libp2p.ConnectionGater(NewTwinGater(clone.ID(), nil)),
		libp2p.ListenAddrStrings("/ip4/127.0.0.1/udp/0/quic-v1"),
	)
	require.NoError(t, err)
	defer original.Close()

	r := &Replica{host: clone, prober: &probe.Prober{Host: clone}}
	require.NoError(t, r.connectAsSelf(t.Context(), original.Addrs()[0]))
}
