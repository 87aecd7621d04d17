// This file selects the addresses to probe, and those at which a refusal is evidence that the peer has stopped.

package probe

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/bootstrap/addrrank"
)

// maxDialAddrs is how many addresses of one peer are dialled.
const maxDialAddrs = 8

// Dialable selects addresses for probing p from signed and from the peerstore. An address must be allowed by the gater, and must lead
// to p directly or through a relay to which the host is already connected. A peer chooses the addresses that it signs, so the result
// is bounded: at most maxDialAddrs addresses, with one TCP and one UDP address per host.
//
// The host's own listen addresses are excluded. A peer that listens on the same port also advertises its loopback address, which from
// here leads to this host.
func (pr *Prober) Dialable(p peer.ID, signed []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	own, err := pr.Host.Network().InterfaceListenAddresses()
	if err != nil {
		own = nil // the failure of such a peer is then detected by its silence only
	}
	var selected []multiaddr.Multiaddr
	type endpoint struct {
		host string
		tcp  bool
	}
	taken := map[endpoint]bool{}
	known := append(slices.Clone(signed), pr.Host.Peerstore().Addrs(p)...)
	// An address for browsers must not take the place of one that nodes can dial.
	if forNodes := multiaddr.FilterAddrs(known, func(a multiaddr.Multiaddr) bool { return bootstrap.BrowserTransport(a) == "" }); len(forNodes) > 0 {
		known = forNodes
	}
	for _, addr := range known {
		addr, id := peer.SplitAddr(addr)
		if addr == nil || id != "" && id != p {
			continue
		}
		if relay, relayed := RelayOf(addr); relayed && pr.Host.Network().Connectedness(relay) != network.Connected {
			continue // a peer must not be able to make this node connect to a relay of its choice
		}
		if slices.ContainsFunc(own, addr.Equal) {
			continue
		}
		if pr.Gater != nil && !(pr.Gater.InterceptPeerDial(p) && pr.Gater.InterceptAddrDial(p, addr)) {
			continue
		}
		if at := (endpoint{hostOf(addr), IsTCP(addr)}); !taken[at] {
			taken[at] = true
			selected = append(selected, addr)
		}
	}
	return addrrank.Best(selected, maxDialAddrs)
}

// conclusiveAddrs returns the addresses that must all refuse a connection to show that the peer has stopped. That is port, if it is
// known. Otherwise every host in addrs must refuse: an address in the peer's private network or on its container bridge may belong to
// a different machine here, which refuses whether or not the peer is running.
func conclusiveAddrs(addrs []multiaddr.Multiaddr, port multiaddr.Multiaddr) []multiaddr.Multiaddr {
	if port != nil {
		return []multiaddr.Multiaddr{port}
	}
	var tcp []multiaddr.Multiaddr
	tcpHosts, hosts := map[string]bool{}, map[string]bool{}
	for _, addr := range addrs {
		hosts[hostOf(addr)] = true
		if IsTCP(addr) {
			tcp = append(tcp, addr)
			tcpHosts[hostOf(addr)] = true
		}
	}
	if len(tcpHosts) < len(hosts) {
		return nil // the peer may be on a host that has no TCP address
	}
	return tcp
}

// IsTCP reports whether addr is a direct TCP address. The TCP address of a relay does not count.
func IsTCP(addr multiaddr.Multiaddr) bool {
	_, err := addr.ValueForProtocol(multiaddr.P_TCP)
	_, relayed := RelayOf(addr)
	return err == nil && !relayed
}

// RelayOf reports whether addr leads through a relay, and returns the relay's ID if addr includes it.
func RelayOf(addr multiaddr.Multiaddr) (relay peer.ID, relayed bool) {
	before, after := multiaddr.SplitFunc(addr, func(c multiaddr.Component) bool { return c.Protocol().Code == multiaddr.P_CIRCUIT })
	_, relay = peer.SplitAddr(before)
	return relay, after != nil
}

// hostOf returns the first component of addr, which is an IP address or a DNS name.
func hostOf(addr multiaddr.Multiaddr) string {
	host, _ := multiaddr.SplitFirst(addr)
	return host.String()
}
