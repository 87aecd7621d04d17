// This file lets hosts behind one NAT connect over their local network, because many NATs do not support hairpinning.

package nat

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

const maxLocalAddrs = 8 // offered in one hole punch

// offer describes the latest addresses that a peer has sent for a hole punch.
type offer struct {
	at       time.Time
	sameSite bool // one of them has this host's public IP address
}

// FilterRemote implements holepunch.AddrFilter. It accepts private addresses only from a peer of the same site.
func (p *holePuncher) FilterRemote(id peer.ID, offered []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	sameSite := slices.ContainsFunc(p.public(), func(own multiaddr.Multiaddr) bool {
		return slices.ContainsFunc(offered, func(addr multiaddr.Multiaddr) bool { return sameIP(own, addr) })
	})
	p.offers.Add(id, offer{time.Now(), sameSite})
	public := multiaddr.FilterAddrs(offered, manet.IsPublicAddr)
	if sameSite {
		return append(public, localAddrs(offered)...)
	}
	return public
}

// FilterLocal implements holepunch.AddrFilter. It adds the private addresses for a peer of the same site. Each side
// chooses its offer before it has read the other's, so they connect in the second of libp2p's three attempts.
func (p *holePuncher) FilterLocal(id peer.ID, public []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	if last, _ := p.offers.Get(id); !last.sameSite {
		return public
	}
	own, _ := p.host.Network().InterfaceListenAddresses() // without them the connection stays relayed
	return slices.Concat(public, localAddrs(own))
}

func localAddrs(all []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	local := multiaddr.FilterAddrs(all, addrs.Direct, manet.IsPrivateAddr)
	return addrrank.Best(slices.DeleteFunc(local, manet.IsIPLoopback), maxLocalAddrs)
}

// punched reports whether c crosses a NAT and was opened during a hole punch.
func (p *holePuncher) punched(c network.Conn) bool {
	last, ok := p.offers.Get(c.RemotePeer())
	return ok && publicAndDirect(c) && c.Stat().Opened.Sub(last.at).Abs() < 2*punchTimeout
}
