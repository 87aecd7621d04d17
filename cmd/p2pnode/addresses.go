package main

// This file converts between multiaddrs and HOST[:PORT].

import (
	"cmp"
	"net"
	"slices"
	"strings"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/bootstrap"
)

// expandHosts replaces each HOST[:PORT] in addrs with its multiaddrs. :PORT stands for all interfaces. Anything else is left for
// Config.Validate.
func expandHosts(addrs []string) []string {
	all := addrs[:0:0]
	for _, addr := range addrs {
		expanded := bootstrap.ExpandHost(addr)
		if expanded == nil && strings.HasPrefix(addr, ":") {
			expanded = append(bootstrap.ExpandHost("0.0.0.0"+addr), bootstrap.ExpandHost("[::]"+addr)...)
		}
		if expanded == nil {
			expanded = []string{addr}
		}
		for _, e := range expanded {
			if e != addr { // a name cannot be listened on
				e = strings.Replace(e, "/dns/localhost/", "/ip4/127.0.0.1/", 1)
			}
			all = append(all, e)
		}
	}
	return all
}

// mainAddress returns as HOST:PORT the direct address that is most likely to be useful from another machine.
func mainAddress(addrs []string) string {
	var direct []multiaddr.Multiaddr
	for _, text := range addrs {
		addr, err := multiaddr.NewMultiaddr(text)
		if err == nil && (len(addr) == 2 && addr[1].Code() == multiaddr.P_TCP || len(addr) == 3 && addr[2].Code() == multiaddr.P_QUIC_V1) {
			direct = append(direct, addr)
		}
	}
	if len(direct) == 0 {
		return none
	}
	rank := func(addr multiaddr.Multiaddr) int {
		return slices.Index([]bool{manet.IsPublicAddr(addr), !manet.IsIPLoopback(addr), true}, true)
	}
	best := slices.MinFunc(direct, func(a, b multiaddr.Multiaddr) int {
		return cmp.Or(rank(a)-rank(b), a[0].Code()-b[0].Code(), len(a)-len(b)) // IPv4 and TCP first
	})
	return cell(net.JoinHostPort(best[0].Value(), best[1].Value()), 60)
}
