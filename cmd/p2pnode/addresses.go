package main

// This file converts between multiaddrs and HOST[:PORT].

import (
	"net"
	"strings"

	"github.com/multiformats/go-multiaddr"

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
