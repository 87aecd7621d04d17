// This file holds the manual connection operations: Connect, Disconnect and Ping.

package node

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// Pong is the result of one ping.
type Pong struct {
	RTT       time.Duration
	Transport string              // tcp or quic-v1; for a relayed connection, the transport to the relay
	Addr      multiaddr.Multiaddr // the remote address of the connection
	Relay     peer.ID             // "" if the connection is direct
}

// Connect connects to a peer, ignoring any dial backoff. If info has no addresses, it uses those that the peer publishes as
// a member and those in the peerstore. The error is an *Error with CodePeerUnreachable and one line per address.
//
// A node without a secret joins the peer, as it does a bootstrap peer. Use Dial for a diagnostic.
func (n *Node) Connect(ctx context.Context, info peer.AddrInfo) error {
	n.gate.Name(info.ID)
	return n.connectToMember(ctx, info)
}

// ConnectAt is Connect for the peer that PeerAt has found at addr, which may have a secret. That of another network than this node
// belongs to is an error.
func (n *Node) ConnectAt(ctx context.Context, addr string, found peer.AddrInfo) error {
	if _, err := n.admit([]string{addr}); err != nil {
		return err
	}
	n.gate.Introduce(found.ID)
	if seed, _ := bootstrap.ParseSeed(addr); seed.ID != "" {
		return n.connectToMember(ctx, found)
	}
	return bootstrap.DialFound(n.bare, found, func(at peer.AddrInfo) error { return n.connectToMember(ctx, at) })
}

// Dial is Connect without joining the peer. Either side closes the connection after a few seconds, unless both are members.
func (n *Node) Dial(ctx context.Context, info peer.AddrInfo) error { return n.dial(ctx, n.bare, info) }

// connectToMember fails unless the peer turns out to be admitted.
func (n *Node) connectToMember(ctx context.Context, info peer.AddrInfo) error {
	return n.dial(ctx, n.host, info)
}

func (n *Node) dial(ctx context.Context, h host.Host, info peer.AddrInfo) error {
	n.privateDials.PermitResolved(ctx, info.Addrs...)
	if len(info.Addrs) == 0 {
		if n.replica != nil {
			if reach, err := n.Reach(ctx); err == nil { // fails while the node is starting
				info.Addrs = slices.Clone(reach[info.ID].Addrs)
			}
		}
		info.Addrs = multiaddr.Unique(append(info.Addrs, n.host.Peerstore().Addrs(info.ID)...))
	}
	n.dropUnresponsive(ctx, info.ID)
	err := bootstrap.Dial(network.WithAllowLimitedConn(ctx, "connect"), h, conns.Command, info)
	if err == nil {
		return nil
	}
	if errors.Is(err, replica.ErrNotAdmitted) && !n.gate.Private() {
		hint := "to join its network, use an address that 'p2pnode id --addrs' prints there, or run there: p2pnode access grant " +
			n.info.ID.String()
		if n.gate.HasSecret() {
			hint = "to add it, give it an address from 'p2pnode id --addrs'; " + gate.MoveHint
		}
		return NewError(CodePeerUnreachable, err, info.ID.String()+" answers, but is not a member of this node's network: they share no secret", hint)
	}
	e := NewError(CodePeerUnreachable, err, info.ID.String()+" can't be reached", "")
	if failed := (*bootstrap.DialError)(nil); errors.As(err, &failed) {
		for _, addr := range slices.Sorted(maps.Keys(failed.Failures)) {
			e.Lines = append(e.Lines, addr+": "+failed.Failures[addr])
		}
	}
	if len(e.Lines) == 0 {
		e.Detail, e.Hint = "no address of "+info.ID.String()+" is known", "give one: /ip4/.../p2p/"+info.ID.String()
	}
	return e
}

// livenessPingTimeout is how long a peer may take to answer a ping on an existing connection. Guess.
const livenessPingTimeout = 2 * time.Second

// dropUnresponsive closes the connections to a peer that does not answer a ping. Connections to a killed process otherwise
// linger for 30 s.
func (n *Node) dropUnresponsive(ctx context.Context, id peer.ID) {
	if n.host.Network().Connectedness(id) == network.NotConnected {
		return
	}
	limited, cancel := context.WithTimeout(ctx, livenessPingTimeout)
	defer cancel()
	if _, err := n.Ping(limited, id); err != nil && limited.Err() != nil && ctx.Err() == nil {
		conns.Disconnect(n.host, id, network.ConnNoError)
	}
}

// Disconnect closes all connections to a peer and reports whether there were any. The node may reconnect on its own.
func (n *Node) Disconnect(id peer.ID) (was bool, err error) {
	if n.host.Network().Connectedness(id) == network.NotConnected {
		return false, nil
	}
	conns.Disconnect(n.host, id, network.ConnNoError)
	return true, nil
}

// Ping sends one libp2p ping to a connected peer. Each call uses the currently preferred connection, so a new direct
// connection shows up immediately.
func (n *Node) Ping(ctx context.Context, id peer.ID) (Pong, error) {
	ctx = network.WithNoDial(network.WithAllowLimitedConn(ctx, "ping"), "ping")
	s, err := n.bare.NewStream(ctx, id, ping.ID)
	if err != nil {
		return Pong{}, fmt.Errorf("ping %s: %w", id, err)
	}
	defer s.Reset() // the stream is used for one ping only
	defer context.AfterFunc(ctx, func() { s.Reset() })()
	question, answer := make([]byte, ping.PingSize), make([]byte, ping.PingSize)
	rand.Read(question)
	began := time.Now()
	if _, err = s.Write(question); err == nil {
		_, err = io.ReadFull(s, answer)
	}
	rtt := time.Since(began)
	switch {
	case ctx.Err() != nil:
		return Pong{}, ctx.Err()
	case err != nil:
		return Pong{}, fmt.Errorf("ping %s: %w", id, err)
	case !bytes.Equal(question, answer):
		return Pong{}, fmt.Errorf("ping %s: the reply does not match the request", id)
	}
	n.host.Peerstore().RecordLatency(id, rtt)
	addr := s.Conn().RemoteMultiaddr()
	return Pong{RTT: rtt, Transport: addrs.Transport(addr), Addr: addr, Relay: addrs.RelayOf(addr)}, nil
}
