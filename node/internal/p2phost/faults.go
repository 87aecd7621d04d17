// This file routes the traffic of a testnet's node through the injected faults.

package p2phost

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/transport"
	"github.com/libp2p/go-libp2p/p2p/transport/quicreuse"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/quic-go/quic-go"

	"github.com/p2pnode/p2pnode/node/faultnet"
)

// FaultyTransports returns the constructor of a TCP transport, and the option for QUIC, that send all traffic through faults.
// resources must be the host's resource manager.
func FaultyTransports(faults *faultnet.Net, resources network.ResourceManager) (newTCP any, overQUIC libp2p.Option) {
	newTCP = func(upgrader transport.Upgrader) (*faultyTCP, error) {
		plain, err := tcp.NewTCPTransport(upgrader, resources, nil)
		return &faultyTCP{plain, upgrader, resources, faults}, err
	}
	// libp2p limits QUIC handshakes only with its default sockets, so the limits are set up again here.
	admit := func(ctx context.Context, client *quic.ClientInfo) (context.Context, error) {
		from, _ := quicreuse.ToQuicMultiaddr(client.RemoteAddr, quic.Version1) // the manager accepts nil
		scope, err := resources.OpenConnection(network.DirInbound, false, from)
		if err != nil {
			return ctx, err
		}
		context.AfterFunc(ctx, scope.Done)
		return network.WithConnManagementScope(ctx, scope), nil
	}
	return newTCP, libp2p.QUICReuse(quicreuse.NewConnManager,
		quicreuse.OverrideListenUDP(faults.ListenUDP), quicreuse.ConnContext(admit), quicreuse.VerifySourceAddress(resources.VerifySourceAddress),
	)
}

// connectTimeout is libp2p's own limit for a TCP handshake.
const connectTimeout = 5 * time.Second

// faultyTCP is the TCP transport with another dialer. libp2p's option for that logs an error for each connection that is not a socket.
type faultyTCP struct {
	transport.Transport
	upgrader  transport.Upgrader
	resources network.ResourceManager
	faults    *faultnet.Net
}

func (t *faultyTCP) Dial(ctx context.Context, addr multiaddr.Multiaddr, p peer.ID) (transport.CapableConn, error) {
	scope, err := t.resources.OpenConnection(network.DirOutbound, true, addr)
	if err != nil {
		return nil, err
	}
	conn, err := t.connect(ctx, addr)
	if err != nil {
		scope.Done()
		return nil, err
	}
	return t.upgrader.Upgrade(ctx, t, conn, network.DirOutbound, p, scope) // it releases both if it fails
}

func (t *faultyTCP) connect(ctx context.Context, addr multiaddr.Multiaddr) (manet.Conn, error) {
	kind, hostport, err := manet.DialArgs(addr)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := t.faults.DialContext(ctx, kind, hostport)
	if err != nil {
		return nil, err
	}
	return manet.WrapNetConn(conn)
}
