// This file selects the addresses to probe, and those at which a refusal is evidence that the peer has stopped.

package probe

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
)

// Dialable returns the addresses at which p may be dialled, among signed and those in the peerstore.
func (pr *Prober) Dialable(p peer.ID, signed []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	return pr.Rule.Dialable(p, slices.Concat(signed, pr.Host.Peerstore().Addrs(p)))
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
	return err == nil && !IsRelayed(addr)
}

// IsRelayed reports whether addr leads through a relay.
func IsRelayed(addr multiaddr.Multiaddr) bool {
	_, err := addr.ValueForProtocol(multiaddr.P_CIRCUIT)
	return err == nil
}

// hostOf returns the first component of addr, which is an IP address or a DNS name.
func hostOf(addr multiaddr.Multiaddr) string {
	host, _ := multiaddr.SplitFirst(addr)
	return host.String()
}
