// This file selects the addresses that are kept of a peer.

package discovery

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/network"
	ma "github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
)

// maxWorkedAddrs is one address for each transport.
const maxWorkedAddrs = 2

// boundAddrs returns the best maxRecordAddrs of addrs.
func boundAddrs(addrs []ma.Multiaddr) []ma.Multiaddr {
	return slices.Clone(addrrank.Best(ma.FilterAddrs(addrs, storable), maxRecordAddrs))
}

func storable(a ma.Multiaddr) bool { return len(a) > 0 && len(a.Bytes()) <= maxAddrBytes }

// workedAddrs returns the addresses that conn shows to lead to its peer: the dialled one, and the advertised ones with the same IP address.
func workedAddrs(conn network.Conn, advertised []ma.Multiaddr) []ma.Multiaddr {
	remote := conn.RemoteMultiaddr()
	if _, err := remote.ValueForProtocol(ma.P_CIRCUIT); err == nil || !storable(remote) {
		return nil
	}
	worked := ma.FilterAddrs(advertised, storable, func(a ma.Multiaddr) bool { return len(a) > 0 && a[0].Equal(&remote[0]) })
	if conn.Stat().Direction == network.DirOutbound {
		worked = append([]ma.Multiaddr{remote}, slices.DeleteFunc(worked, remote.Equal)...)
	}
	return slices.Clone(addrrank.Best(worked, maxWorkedAddrs))
}
