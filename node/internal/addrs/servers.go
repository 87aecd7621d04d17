// This file handles the addresses of relays and DHT servers.

package addrs

import (
	"errors"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/bootstrap"
)

// ParseServers parses a pasted list of relays or DHT servers. Each needs a peer ID and a direct address.
func ParseServers(list []string) ([]peer.AddrInfo, error) {
	entries, _ := bootstrap.Dialable(list)
	servers, err := bootstrap.ParseAll(entries)
	for i, s := range servers {
		if servers[i].Addrs = slices.DeleteFunc(s.Addrs, IsCircuit); len(servers[i].Addrs) == 0 {
			return nil, errors.New("the address leads through a relay: give one without /p2p-circuit")
		}
	}
	return servers, err
}

// Lists reports whether id is one of the peers.
func Lists(peers []peer.AddrInfo, id peer.ID) bool {
	return slices.ContainsFunc(peers, func(p peer.AddrInfo) bool { return p.ID == id })
}

// Direct reports whether addr is a host with a transport that nodes dial, and nothing more.
func Direct(addr multiaddr.Multiaddr) bool { return len(addr) > 1 && KnownTransport(addr[1:]) }

// Circuits returns the distinct addresses of a peer that has a reservation at the relay, in the relay's order.
func Circuits(relay peer.AddrInfo) (all []multiaddr.Multiaddr) {
	through := multiaddr.StringCast("/p2p/" + relay.ID.String() + "/p2p-circuit")
	for _, addr := range multiaddr.FilterAddrs(relay.Addrs, Direct) {
		if circuit := addr.Encapsulate(through); !multiaddr.Contains(all, circuit) {
			all = append(all, circuit)
		}
	}
	return all
}

// WithIDs returns the addresses of the peers as texts that end in /p2p/ and the peer's ID.
func WithIDs(peers []peer.AddrInfo) (all []string) {
	for _, p := range peers {
		for _, addr := range p.Addrs {
			all = append(all, addr.String()+"/p2p/"+p.ID.String())
		}
	}
	return all
}
