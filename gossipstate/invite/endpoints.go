package invite

// This file presents the addresses of a token.

import (
	"net"
	"slices"

	"github.com/multiformats/go-multiaddr"
)

// Endpoints returns the distinct addresses in the token for display, in its order. A direct one has the form HOST:PORT.
func (t Token) Endpoints() (all []string) {
	for _, p := range t.Peers {
		for _, addr := range p.Addrs {
			text := addr.String()
			if _, notRelayed := addr.ValueForProtocol(multiaddr.P_CIRCUIT); notRelayed != nil && len(addr) > 1 {
				text = net.JoinHostPort(addr[0].Value(), addr[1].Value())
			}
			if !slices.Contains(all, text) {
				all = append(all, text)
			}
		}
	}
	return all
}
