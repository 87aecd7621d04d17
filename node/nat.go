// This file holds the wiring of NAT traversal, and the relay service.

package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/relay"
	"github.com/multiformats/go-multiaddr"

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

// serveRelay starts a circuit relay. Its connections are unlimited, because gossipsub does not use limited ones. The
// gate applies the limits of readers.
func (n *Node) serveRelay() error {
	resources := relay.DefaultResources()
	resources.Limit = nil
	resources.MaxReservations = n.cfg.Network.MaxPeers
	resources.MaxReservationsPerIP, resources.MaxReservationsPerASN = relayReservationsPerIP, relayReservationsPerIP
	resources.MaxCircuits = p2phost.RelayCircuits
	service, err := relay.New(n.host, relay.WithResources(resources), relay.WithACL(relayAccess{n}))
	if err != nil {
		return fmt.Errorf("relay service: %w", err)
	}
	n.closeRelay = service.Close
	return nil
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
