// This file holds the selection of the addresses that a node advertises.

package node

import (
	"net/netip"
	"slices"
	"time"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/description"
)

// manyAddrs is the number of addresses beyond which container bridges are not advertised. Peer exchange passes on records of up to 1 KiB,
// which hold about 60 IPv4 addresses.
const manyAddrs = 24

// advertisedAddrs is the host's address factory. It returns network.announce if that is set, and otherwise the detected
// addresses, corrected by the current interfaces and without unconfirmed observed addresses. It then adds
// network.announce_add, removes network.no_announce and adds network.address.
func (n *Node) advertisedAddrs(found []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	c, detected := &n.cfg.Network, found
	if len(c.Announce) > 0 {
		found = addrs.MustParse(c.Announce)
	} else if listening := n.listening.Load(); listening != nil { // nil while the host is being created
		found = n.interfaces.Amend(found, *listening, time.Now())
		if n.nat != nil {
			found = slices.DeleteFunc(found, func(addr multiaddr.Multiaddr) bool { return n.nat.Unconfirmed(addr) })
		}
		if len(found) > manyAddrs {
			found = addrrank.Trim(multiaddr.Unique(found), manyAddrs) // sorted, so that the same ones stay
		}
	}
	found = slices.DeleteFunc(append(addrs.MustParse(c.AnnounceAdd), found...), n.hides)
	found = n.withConfiguredAddress(found, detected)
	return truncateToRecord(append(found, forwardedForBrowsers(found, detected)...))
}

// hides reports whether network.no_announce applies to addr. It does not to an address at a static relay.
func (n *Node) hides(addr multiaddr.Multiaddr) bool {
	return within(n.noAnnounce, addr) && !addrs.Lists(n.staticRelays, addrs.RelayOf(addr))
}

// truncateToRecord drops addresses until their signed peer record fits in description.MaxRecord. Public addresses are dropped last.
func truncateToRecord(addrs []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	const around, each = 256, 6 // bytes of overhead per record and per address
	rank := func(addr multiaddr.Multiaddr) int {
		if manet.IsPublicAddr(addr) {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(addrs, func(a, b multiaddr.Multiaddr) int { return rank(a) - rank(b) })
	room := description.MaxRecord - around
	for i, addr := range addrs {
		if room -= len(addr.Bytes()) + each; room < 0 {
			return addrs[:i]
		}
	}
	return addrs
}

// prefixes parses IP prefixes and skips malformed ones.
func prefixes(texts []string) []netip.Prefix {
	var all []netip.Prefix
	for _, text := range texts {
		if p, err := netip.ParsePrefix(text); err == nil {
			all = append(all, p.Masked())
		}
	}
	return all
}

// within reports whether the first IP address in addr is in one of the prefixes. For a circuit address, that is the relay's.
func within(prefixes []netip.Prefix, addr multiaddr.Multiaddr) bool {
	ip, ok := addrs.IP(addr)
	return ok && slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Contains(ip) })
}
