package main

// This file converts multiaddrs to HOST[:PORT].

import (
	"net"
	"strings"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/node/api"
)

// mainAddress returns as HOST:PORT the first direct address of a member, which is the one that it has chosen.
func mainAddress(addrs []string) string {
	for _, text := range addrs {
		addr, _ := multiaddr.NewMultiaddr(text) // a malformed one is empty
		tcp := len(addr) == 2 && addr[1].Code() == multiaddr.P_TCP
		quic := len(addr) == 3 && addr[2].Code() == multiaddr.P_QUIC_V1
		if tcp || quic {
			return cell(net.JoinHostPort(addr[0].Value(), addr[1].Value()), 60)
		}
	}
	return none
}

// memberAddress returns the mainAddress of a member. Machines behind different NATs often have the same private one, so it adds
// the address of the NAT, if that is known.
func memberAddress(m api.Member) string {
	main := mainAddress(m.Addrs)
	if outer := outerIP(m); outer != "" && !strings.HasPrefix(main, net.JoinHostPort(outer, "")) {
		return main + " (" + outer + ")"
	}
	return main
}

// outerIP returns the address that a member has published for its NAT, or else the first public IPv4 address that it advertises,
// such as that of a forwarded port. It returns "" if there is neither.
func outerIP(m api.Member) string {
	if m.OuterIP != "" {
		return plain(m.OuterIP)
	}
	for _, text := range m.Addrs {
		addr, err := multiaddr.NewMultiaddr(text)
		if err != nil || strings.Contains(text, "/p2p-circuit") {
			continue
		}
		if addr[0].Code() == multiaddr.P_IP4 && manet.IsPublicAddr(addr) {
			return addr[0].Value()
		}
	}
	return ""
}
