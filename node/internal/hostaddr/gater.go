// This file holds the connection gater of profile wan.

package hostaddr

import (
	"context"
	"net/netip"
	"slices"

	"github.com/libp2p/go-libp2p/core/control"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/multiformats/go-multiaddr"
	madns "github.com/multiformats/go-multiaddr-dns"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/cache"
)

const (
	maxPermitted = 4096 // addresses; the least recently used is dropped (guess)

	// The usual prefix lengths of a site or a cloud's virtual network, whose subnets are linked by the default gateway.
	siteBits4, siteBits6 = 16, 48
)

// Gater refuses dials to the private addresses of other sites. They would leave through the uplink, and hosting
// providers report that as a scan. It is safe for concurrent use.
type Gater struct {
	view       func() view
	restricted []netip.Prefix
	permitted  cache.LRU[netip.Addr, struct{}]
}

// NewGater returns a gater for the private addresses within restricted.
func NewGater(m *Machine, restricted []netip.Prefix) *Gater {
	permitted := cache.New[netip.Addr, struct{}](maxPermitted)
	return &Gater{view: m.view, restricted: restricted, permitted: permitted}
}

// restricts returns the IP address of addr, and reports whether dials to it need a reason. The dial of a relay is
// checked separately from that of a peer behind it.
func (g *Gater) restricts(addr multiaddr.Multiaddr) (netip.Addr, bool) {
	ip, _ := addrs.IP(addr)
	if addrs.IsCircuit(addr) || manet.IsPublicAddr(addr) {
		return ip, false
	}
	return ip, slices.ContainsFunc(g.restricted, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// InterceptAddrDial implements connmgr.ConnectionGater.
func (g *Gater) InterceptAddrDial(_ peer.ID, addr multiaddr.Multiaddr) bool {
	ip, restricted := g.restricts(addr)
	if !restricted {
		return true
	}
	_, permitted := g.permitted.Get(ip)
	return permitted || g.view().inOwnNetwork(ip)
}

// InterceptPeerDial implements connmgr.ConnectionGater.
func (*Gater) InterceptPeerDial(peer.ID) bool { return true }

// InterceptAccept implements connmgr.ConnectionGater.
func (*Gater) InterceptAccept(network.ConnMultiaddrs) bool { return true }

// InterceptUpgraded implements connmgr.ConnectionGater.
func (*Gater) InterceptUpgraded(network.Conn) (bool, control.DisconnectReason) { return true, 0 }

// InterceptSecured implements connmgr.ConnectionGater. A handshake proves that the remote address leads to a peer.
func (g *Gater) InterceptSecured(_ network.Direction, _ peer.ID, conn network.ConnMultiaddrs) bool {
	g.Permit(conn.RemoteMultiaddr())
	return true
}

// inOwnNetwork reports whether a private address belongs to a network that this machine is part of.
func (v view) inOwnNetwork(ip netip.Addr) bool {
	ownBridge := slices.ContainsFunc(v.locals, func(l local) bool { return l.Addr() == ip && l.isContainerBridge() })
	if ownBridge || ip.IsLoopback() {
		return false // it leads to this machine, whose refusal would be taken for the end of the peer
	}
	source := v.source(ip)
	switch {
	case !source.IsValid():
		return false
	case slices.ContainsFunc(v.locals, func(l local) bool { return l.Contains(ip) }):
		return true
	case ip.Is6():
		return netip.PrefixFrom(source, siteBits6).Contains(ip)
	case source != v.source(elsewhere4):
		return true // it has a route of its own, as in a VPN
	}
	return netip.PrefixFrom(source, siteBits4).Contains(ip)
}

// Permit allows dials to the IP addresses in given, which the operator has named. It does nothing if g is nil.
func (g *Gater) Permit(given ...multiaddr.Multiaddr) {
	if g == nil {
		return
	}
	for _, addr := range given {
		host := addr[:min(len(addr), 1)] // of a circuit address, the relay's
		if ip, restricted := g.restricts(host); restricted {
			g.permitted.Add(ip, struct{}{})
		}
	}
}

// PermitResolved is like Permit, but also resolves names.
func (g *Gater) PermitResolved(ctx context.Context, given ...multiaddr.Multiaddr) {
	if g == nil {
		return
	}
	for _, addr := range given {
		resolved, _ := madns.Resolve(ctx, addr) // the dial reports a failure
		g.Permit(resolved...)
	}
}

// Resolver returns the system's resolver, changed to pass its results to Permit.
func (g *Gater) Resolver() network.MultiaddrDNSResolver {
	return permittingResolver{swarm.ResolverFromMaDNS{Resolver: madns.DefaultResolver}, g}
}

type permittingResolver struct {
	system network.MultiaddrDNSResolver
	gater  *Gater
}

func (r permittingResolver) ResolveDNSAddr(
	ctx context.Context, id peer.ID, addr multiaddr.Multiaddr, depth, limit int,
) ([]multiaddr.Multiaddr, error) {
	resolved, err := r.system.ResolveDNSAddr(ctx, id, addr, depth, limit)
	r.gater.Permit(resolved...)
	return resolved, err
}

func (r permittingResolver) ResolveDNSComponent(
	ctx context.Context, addr multiaddr.Multiaddr, limit int,
) ([]multiaddr.Multiaddr, error) {
	resolved, err := r.system.ResolveDNSComponent(ctx, addr, limit)
	r.gater.Permit(resolved...)
	return resolved, err
}
