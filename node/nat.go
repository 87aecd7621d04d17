// This file holds the wiring of NAT traversal, and the relay service.

package node

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/relay"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/description"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/nat"
	"github.com/p2pnode/p2pnode/node/internal/p2phost"
)

// NAT mapping behaviours. Source: RFC 4787, section 4.1.
const (
	NATSame   = nat.MappingSame   // endpoint-independent: hole punching is possible
	NATVaries = nat.MappingVaries // endpoint-dependent: peers cannot predict the port
)

func (n *Node) newNAT(self peer.ID, simulated bool) *nat.Manager {
	c, watch := &n.cfg.Network, addrrank.WatchInterfaces
	if simulated {
		watch = nil
	}
	return nat.New(nat.Config{
		Network: c.Name, Announce: addrs.MustParse(c.Announce),
		AnnounceAdd: slices.DeleteFunc(addrs.MustParse(c.AnnounceAdd), addrs.ForBrowsers), // these do not make the node reachable for nodes
		RelayOff:    c.Relay == RelayOff, RelayOnly: c.Relay == RelayOnly, RelayService: c.RelayService,
		HolePunching: c.HolePunching, PortMapping: c.UPnP,
		Interfaces: n.interfaces, WatchInterfaces: watch,
		RelayMembers: n.relayMembers, Dial: n.dialServer, Hidden: n.hides, Logger: n.log,
		StaticRelays: slices.DeleteFunc(slices.Clone(n.staticRelays), func(r peer.AddrInfo) bool { return r.ID == self }),
	})
}

// reachability returns what this node knows about how peers can reach it.
func (n *Node) reachability() nat.Reachability {
	found := n.nat.Reachability()
	found.Announced = n.host.Addrs()
	return found
}

const (
	// relayStay is how long a full relay keeps a peer connected after giving it other peers. The peer needs 20 s to detect
	// that it is unreachable, and then requests a reservation.
	relayStay = 30 * time.Second

	// relayReservationsPerIP is higher than libp2p's default of 8, because a whole office may share one IP address.
	relayReservationsPerIP = 128

	// identifyTimeout limits how long the relay service waits to learn whether a peer is a member.
	identifyTimeout = 5 * time.Second
)

// serveRelay starts the relay of network.relay_service. Its connections are unlimited, because gossipsub does not use limited
// ones. The gate applies the limits of readers.
func (n *Node) serveRelay() error {
	service, err := n.newRelay(nil, n.cfg.Network.MaxPeers, relayAccess{n})
	if err == nil {
		n.closeRelay = service.Close
	}
	return err
}

func (n *Node) newRelay(limit *relay.RelayLimit, reservations int, access relay.ACLFilter) (*relay.Relay, error) {
	resources := relay.DefaultResources()
	resources.Limit, resources.MaxReservations = limit, reservations
	resources.MaxReservationsPerIP, resources.MaxReservationsPerASN = relayReservationsPerIP, relayReservationsPerIP
	resources.MaxCircuits = p2phost.RelayCircuits
	service, err := relay.New(n.host, relay.WithResources(resources), relay.WithACL(access))
	if err != nil {
		return nil, fmt.Errorf("relay service: %w", err)
	}
	return service, nil
}

// The limits of each connection through a member without network.relay_service. They are ample for queries and hole punching, and keep
// gossipsub off that member's link. Guesses.
const (
	memberRelayDuration = 10 * time.Minute
	memberRelayBytes    = 16 << 20 // in each direction
)

// relayWhilePublic relays for the other members whenever this node has a public address.
func (n *Node) relayWhilePublic(ctx context.Context) error {
	if c := &n.cfg.Network; n.nat == nil || c.RelayService || c.Relay != RelayAuto || n.gate.Linked() {
		return nil
	}
	changes, err := n.bare.EventBus().Subscribe([]any{new(event.EvtLocalAddressesUpdated), new(event.EvtLocalReachabilityChanged)})
	if err != nil {
		return err
	}
	defer changes.Close()
	await := func(public bool) (ok bool) {
		for (n.hasPublicAddress() && !n.isOpen()) != public {
			select {
			case <-changes.Out():
			case <-ctx.Done():
				return false
			}
		}
		return true
	}
	for await(true) {
		// Half of the peers, so that the reservations leave room for new nodes.
		limit := &relay.RelayLimit{Duration: memberRelayDuration, Data: memberRelayBytes}
		service, err := n.newRelay(limit, n.cfg.Network.MaxPeers/2, memberRelayAccess{n})
		if err != nil {
			return err
		}
		await(false)
		if err := service.Close(); err != nil || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

func (n *Node) hasPublicAddress() bool {
	isPublic := func(addr multiaddr.Multiaddr) bool { return addrs.Direct(addr) && manet.IsPublicAddr(addr) }
	return n.nat.Reachability().Status != nat.Private && slices.ContainsFunc(n.bare.Addrs(), isPublic)
}

// memberRelayAccess connects only members to each other, and none in an open network, where anyone is a member.
type memberRelayAccess struct{ n *Node }

func (m memberRelayAccess) AllowReserve(p peer.ID, _ multiaddr.Multiaddr) bool {
	return !m.n.isOpen() && m.n.isMember(p)
}

func (m memberRelayAccess) AllowConnect(from peer.ID, addr multiaddr.Multiaddr, to peer.ID) bool {
	return m.n.gate.Admits(from) && m.AllowReserve(to, addr)
}

// relayAccess lets only members be reached through the relay service, and only by peers that may read from them.
type relayAccess struct{ n *Node }

func (m relayAccess) AllowReserve(p peer.ID, _ multiaddr.Multiaddr) bool { return m.n.isMember(p) }

func (m relayAccess) AllowConnect(from peer.ID, _ multiaddr.Multiaddr, to peer.ID) bool {
	mayRead := m.n.gate.Admits(from) || m.n.gate.IsReader(from)
	return mayRead && m.n.isMember(to)
}

// isMember reports whether the connected peer p belongs to this network. It waits for identify to complete.
func (n *Node) isMember(p peer.ID) bool {
	ctx, cancel := context.WithTimeout(context.Background(), identifyTimeout)
	defer cancel()
	n.awaitIdentify(ctx, n.host.Network().ConnsToPeer(p)...)
	return n.gate.Admits(p) && addrs.SupportsNetwork(n.host, p, n.cfg.Network.Name)
}

// relayMembers returns the live members that advertise a relay and a direct address. It returns nil until the node is ready.
func (n *Node) relayMembers(ctx context.Context) (relays []peer.AddrInfo) {
	if !feature.Closed(n.ready) {
		return nil
	}
	members, err := n.replica.Members(ctx)
	if err != nil {
		return nil
	}
	members = slices.DeleteFunc(members, func(m replica.Member) bool {
		return m.Self || m.Status != "alive" || m.Tags[description.RelayTag] == ""
	})
	if len(members) == 0 {
		return nil
	}
	reach, err := n.Reach(ctx)
	if err != nil {
		return nil
	}
	for _, m := range members {
		direct := multiaddr.FilterAddrs(reach[m.ID].Addrs, addrs.Direct)
		if len(direct) > 0 {
			relays = append(relays, peer.AddrInfo{ID: m.ID, Addrs: direct})
		}
	}
	return relays
}

// outerIP returns the address of the NAT in front of this node, or the zero value.
func (n *Node) outerIP() netip.Addr {
	if n.nat == nil {
		return netip.Addr{}
	}
	return n.nat.OuterIP()
}
