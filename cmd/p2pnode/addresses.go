package main

// This file converts multiaddrs to HOST[:PORT].

import (
	"net"

	"github.com/multiformats/go-multiaddr"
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
