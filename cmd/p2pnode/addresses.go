package main

// This file converts multiaddrs to HOST[:PORT].

import (
	"net"
	"slices"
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
// their outer IP address, if that is known. remote is the address of a direct connection to the member, or nil.
func memberAddress(addrs []string, remote multiaddr.Multiaddr) string {
	main := mainAddress(addrs)
	if outer := outerIP(addrs, remote); outer != "" && !strings.HasPrefix(main, net.JoinHostPort(outer, "")) {
		return main + " (" + outer + ")"
	}
	return main
}

// outerIP returns the IP address of remote if the member does not know it as its own, or else the first public IPv4 address that
// the member advertises. It returns "" if there is neither.
func outerIP(addrs []string, remote multiaddr.Multiaddr) string {
	var own []multiaddr.Multiaddr
	for _, text := range addrs {
		if addr, err := multiaddr.NewMultiaddr(text); err == nil && !strings.Contains(text, "/p2p-circuit") {
			own = append(own, addr)
		}
	}
	isRemote := func(addr multiaddr.Multiaddr) bool { return addr[0].Equal(&remote[0]) }
	if len(remote) > 0 && !manet.IsIPLoopback(remote) && !slices.ContainsFunc(own, isRemote) {
		return plain(remote[0].Value())
	}
	for _, addr := range own {
		if addr[0].Code() == multiaddr.P_IP4 && manet.IsPublicAddr(addr) {
			return addr[0].Value()
		}
	}
	return ""
}

// directAddrs returns the remote addresses of the connections that are not relayed, by peer ID.
func directAddrs(peers []api.Peer) map[string]multiaddr.Multiaddr {
	all := map[string]multiaddr.Multiaddr{}
	for _, p := range peers {
		if p.Path == "direct" {
			all[p.ID], _ = multiaddr.NewMultiaddr(p.Addr) // a malformed one is empty
		}
	}
	return all
}
