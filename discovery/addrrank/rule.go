// This file decides which addresses of a peer may be dialled.

package addrrank

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
)

const (
	// maxDialAddrs allows for two interfaces with TCP and QUIC, over IPv4 and IPv6.
	maxDialAddrs = 8
	// maxNewRelays is how many relays this host connects to for one peer. A node has two reservations of a kind.
	maxNewRelays = 2

	// Peers that are not trusted can make this host contact relays at relayBudget IP addresses within relayWindow. Guess: a query
	// to 16 members that have two relays each.
	relayBudget = 32
	relayWindow = time.Minute
)

// Rule decides which of the addresses that are named for a peer may be dialled. Discovery, probes, streams to members and the
// referrals of readers all use it. It is safe for concurrent use, and must not be copied.
//
// A peer can name the address of a third party, so the rule bounds what such a lie costs:
//
//   - A peer has at most 8 addresses, with one TCP and one UDP port for each host.
//   - A relayed address is always dialled if its relay is connected.
//   - For one peer, at most two other relays are contacted. Unless Trusted is set, they must have public IP addresses, and
//     there are at most 32 such addresses a minute for all peers together.
type Rule struct {
	Host    host.Host
	Allows  func(peer.ID, ma.Multiaddr) bool // the host's own restrictions; nil allows every address
	Trusted bool                             // the network is private, or on one site

	mu     sync.Mutex
	relays map[string]time.Time // when each IP address was charged to the budget
}

// path identifies a route to a peer. Two addresses are both dialled only if their paths differ.
type path struct {
	host  string
	tcp   bool
	relay peer.ID
}

// Dialable returns those of addrs at which p may be dialled, without its ID. Of two addresses for one path, it takes the first.
//
// It omits the host's own listen addresses: a peer that listens on the same port also advertises its loopback address.
func (r *Rule) Dialable(p peer.ID, addrs []ma.Multiaddr) (selected []ma.Multiaddr) {
	own, _ := r.Host.Network().InterfaceListenAddresses() // without them, such a dial merely fails
	taken, newRelays := map[path]bool{}, map[peer.ID]bool{}
	for _, addr := range preferNodeTransports(addrs) {
		addr, id := peer.SplitAddr(addr)
		switch {
		case len(addr) == 0, id != "" && id != p:
			continue
		case ma.Contains(own, addr):
			continue
		case r.Allows != nil && !r.Allows(p, addr):
			continue
		}
		at, ok := pathOf(addr)
		isNewRelay := at.relay != "" && r.Host.Network().Connectedness(at.relay) != network.Connected
		if at.relay != "" && !isNewRelay {
			at = path{relay: at.relay} // all its addresses lead over the same connection
		}
		if !ok || taken[at] {
			continue
		}
		if isNewRelay && !r.mayContact(at, addr, newRelays) {
			continue
		}
		taken[at] = true
		selected = append(selected, addr)
	}
	return Best(selected, maxDialAddrs)
}

// preferNodeTransports drops the addresses for browsers, unless there are no others.
func preferNodeTransports(addrs []ma.Multiaddr) []ma.Multiaddr {
	if forNodes := ma.FilterAddrs(addrs, func(a ma.Multiaddr) bool { return BrowserTransport(a) == "" }); len(forNodes) > 0 {
		return forNodes
	}
	return addrs
}

// pathOf returns the path of addr. It reports false for a relayed address that does not name exactly one relay.
func pathOf(addr ma.Multiaddr) (at path, ok bool) {
	first, circuit := ma.SplitFunc(addr, func(c ma.Component) bool { return c.Code() == ma.P_CIRCUIT })
	at.host = addr[0].String()
	at.tcp = slices.ContainsFunc(first, func(c ma.Component) bool { return c.Code() == ma.P_TCP })
	if len(circuit) == 0 {
		return at, true
	}
	_, at.relay = peer.SplitAddr(first)
	return at, at.relay != "" && len(circuit) == 1
}

// mayContact reports whether this host may connect to the relay in addr. If so, it adds the relay to chosen, which holds the new
// relays of one peer.
func (r *Rule) mayContact(at path, addr ma.Multiaddr, chosen map[peer.ID]bool) bool {
	switch {
	case at.relay == r.Host.ID():
		return false
	case len(chosen) == maxNewRelays && !chosen[at.relay]:
		return false
	case r.Trusted:
	case !hasPublicIP(addr), !r.charge(at.host):
		return false
	}
	chosen[at.relay] = true
	return true
}

// hasPublicIP is false for a DNS name, which can lead anywhere.
func hasPublicIP(addr ma.Multiaddr) bool {
	code := addr[0].Code()
	return (code == ma.P_IP4 || code == ma.P_IP6) && manet.IsPublicAddr(addr[:1])
}

// charge reports whether the budget has room for a relay at ip.
func (r *Rule) charge(ip string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.relays, func(_ string, at time.Time) bool { return time.Since(at) >= relayWindow })
	if _, charged := r.relays[ip]; charged {
		return true
	}
	if len(r.relays) == relayBudget {
		return false
	}
	if r.relays == nil {
		r.relays = map[string]time.Time{}
	}
	r.relays[ip] = time.Now()
	return true
}
