// This file holds the host for a pubsub that serves only one network.

package replica

import (
	"context"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multistream"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/readers"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/peerstreams"
)

// PubsubHost wraps h for a pubsub that carries only the topics of p2pnode, as a node does. A peer then need not serve
// identify, and its subscriptions last as long as any of its connections, even if a stream is reset or a second
// process connects with the same key. RPCs above 56 KiB are split, none that is sent exceeds 65,536 bytes, and no
// message above 68 KiB is accepted. A follower that cannot keep up is sent only a few messages, and fetches the latest values.
//
// In a network with authorities, h must be the result of Gate.Guard. Give the result only to pubsub. It closes no connection.
func PubsubHost(h host.Host) host.Host { return pubsubHost(h, func(peer.ID) bool { return false }) }

// OwnPubsubHost is PubsubHost for a host that has no other use. If a peer's pubsub can no longer be reached and isListener returns
// true for it, all its connections are closed, so that it dials again.
func OwnPubsubHost(h host.Host, isListener func(peer.ID) bool) host.Host {
	conns.Own(h)
	return pubsubHost(h, isListener)
}

func pubsubHost(h host.Host, isListener func(peer.ID) bool) host.Host {
	gate.FanOut(h)
	return peerstreams.New(h, func(ctx context.Context, c network.Conn, id protocol.ID) (network.Stream, error) {
		return onConn(h, c).NewStream(network.WithNoDial(ctx, "pubsub"), c.RemotePeer(), id)
	}, isListener, func() *readers.Lags { return gate.LagsOf(h) })
}

// onConn returns a host with the guards of h that opens its streams on c.
func onConn(h host.Host, c network.Conn) host.Host {
	return gate.Within(h, func(bare host.Host) host.Host { return connHost{bare, c} })
}

type connHost struct {
	host.Host
	conn network.Conn
}

func (h connHost) NewStream(ctx context.Context, _ peer.ID, protocols ...protocol.ID) (network.Stream, error) {
	return openOn(ctx, h.conn, protocols[0])
}

// openOn opens a stream on c itself. Host.NewStream might pick another connection to the peer, which may be dead.
func openOn(ctx context.Context, c network.Conn, id protocol.ID) (network.Stream, error) {
	stream, err := c.NewStream(ctx)
	if err != nil {
		return nil, err
	}
	defer resetWith(ctx, stream)()
	if err = stream.SetProtocol(id); err == nil {
		err = multistream.SelectProtoOrFail(id, stream)
	}
	if err != nil {
		stream.Reset()
		return nil, err
	}
	return stream, nil
}
