// This file requests one relay reservation, and derives the addresses that it gives this host.

package nat

import (
	"context"
	"errors"
	"io"
	"slices"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/client"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/pb"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multistream"
	"github.com/quic-go/quic-go"

	"github.com/p2pnode/p2pnode/bootstrap/errno"
	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

const (
	reserveTimeout = 15 * time.Second // including the dial (guess)
	maxRenewal     = 30 * time.Minute // half of the usual lifetime; the expiry is given by the relay's clock
	maxCircuits    = 4                // addresses at one relay: two transports in two IP families
)

// Values of Relay.Err, besides the errors of a dial.
var (
	ErrRelayPending = errors.New("it has not answered yet")
	ErrRelayFull    = errors.New("it has no reservations left, in total or for this public IP address")
	ErrRelayDrops   = errors.New("it drops the connection, probably because it limits the connections from one IP address")
	errRelayDenied  = errors.New("it denied this node a reservation")
	errNoRelay      = errors.New("it offers no relay service")
	errRelayNAT     = errors.New("it is behind a NAT, and has no address that other peers can dial")
	errRelayHidden  = errors.New("network.no_announce excludes its address; shorten that list, or name it with --static-relay")
)

// reserve requests a reservation and returns the circuit addresses to advertise. It sets r.conns and r.due.
func (k *relayKeeper) reserve(ctx context.Context, r *Relay) ([]multiaddr.Multiaddr, error) {
	ctx, cancel := context.WithTimeout(network.WithForceDirectDial(ctx, relayTag), reserveTimeout)
	defer cancel()
	if len(k.directConns(r.ID)) == 0 {
		if err := k.cfg.Dial(ctx, conns.Relay, r.AddrInfo); err != nil {
			return nil, err
		}
	}
	r.conns = k.directConns(r.ID)
	granted, err := client.Reserve(network.WithNoDial(ctx, relayTag), resettingHost{k.host}, peer.AddrInfo{ID: r.ID})
	if err != nil {
		k.held.Release(r.ID)
		return nil, explainRefusal(err)
	}
	k.held.Hold(r.ID)
	r.due = time.Now().Add(min(max(time.Until(granted.Expiration)/2, relayBackoffMin), maxRenewal))

	at := k.reachedAt(r)
	for _, addr := range granted.Addrs { // the public addresses that the relay advertises
		addr, _ = peer.SplitAddr(addr)
		at = append(at, addr)
	}
	circuits := addrs.Circuits(peer.AddrInfo{ID: r.ID, Addrs: at})
	if len(circuits) == 0 {
		return nil, errRelayNAT
	}
	if circuits = slices.DeleteFunc(circuits, k.cfg.Hidden); len(circuits) == 0 {
		return nil, errRelayHidden
	}
	return circuits[:min(len(circuits), maxCircuits)], nil
}

// reachedAt returns the addresses at which this host has dialled r, and the relay's others with the same IP address.
// A hole-punched connection does not count, because its address works for this host alone.
func (k *relayKeeper) reachedAt(r *Relay) (at []multiaddr.Multiaddr) {
	known := k.host.Peerstore().Addrs(r.ID)
	if r.kind == staticRelay {
		known = append(known, r.Addrs...)
	}
	for _, c := range r.conns {
		if r.kind != staticRelay && k.punches.punched(c) {
			continue
		}
		remote := c.RemoteMultiaddr()
		if c.Stat().Direction == network.DirOutbound {
			at = append(at, remote)
		}
		at = append(at, multiaddr.FilterAddrs(known, func(a multiaddr.Multiaddr) bool { return sameIP(a, remote) })...)
	}
	return at
}

func sameIP(a, b multiaddr.Multiaddr) bool { return len(a) > 0 && len(b) > 0 && a[0].Equal(&b[0]) }

func (k *relayKeeper) directConns(id peer.ID) []network.Conn {
	return slices.DeleteFunc(k.host.Network().ConnsToPeer(id), func(c network.Conn) bool {
		return addrs.IsCircuit(c.RemoteMultiaddr())
	})
}

func explainRefusal(err error) error {
	if errors.Is(err, multistream.ErrNotSupported[protocol.ID]{}) {
		return errNoRelay
	}
	switch refused, _ := errors.AsType[client.ReservationError](err); refused.Status {
	case pb.Status_RESERVATION_REFUSED, pb.Status_RESOURCE_LIMIT_EXCEEDED:
		return ErrRelayFull
	case pb.Status_PERMISSION_DENIED:
		return errRelayDenied
	}
	return err
}

// DroppedByServer reports whether a dial has reached a server that ended the connection before the handshake was done. That is
// how libp2p's resource manager refuses a connection beyond its limit for one IP address.
func DroppedByServer(err error) bool {
	if refused, ok := errors.AsType[*quic.TransportError](err); ok {
		return refused.Remote && refused.ErrorCode == quic.ConnectionRefused
	}
	return errors.Is(err, io.EOF) || errno.Is(err, syscall.ECONNRESET) || errno.Is(err, syscall.EPIPE)
}
