package main

// This file holds the flag --addr of 'id' and 'link', and the note that suggests it.

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/node/api"
)

// maxGivenAddrs is as many as an invite takes.
const maxGivenAddrs = 16

// givenPeers parses the values of --addr. One without a peer ID leads to the node self.
func givenPeers(given []string, self string) ([]peer.AddrInfo, error) {
	id, err := peer.Decode(self)
	if err != nil {
		return nil, err
	}
	if len(given) > maxGivenAddrs {
		return nil, usageError("--addr can be given at most %d times", maxGivenAddrs)
	}
	peers, err := bootstrap.ParseSeeds(given)
	if err != nil {
		return nil, usageError("--addr: %v", err)
	}
	for i := range peers {
		peers[i].ID = cmp.Or(peers[i].ID, id)
	}
	return peers, nil
}

// replaceAddrs returns the given addresses as the node would print its own.
func replaceAddrs(info api.NodeInfo, given []string) (all []string, _ error) {
	peers, err := givenPeers(given, info.ID)
	var suffix string
	for _, own := range info.Addrs {
		if _, secret := bootstrap.CutSecret(own); secret != "" {
			suffix = "/" + secret
		}
	}
	for _, p := range peers {
		for _, addr := range p.Addrs {
			all = append(all, addr.String()+"/p2p/"+p.ID.String()+suffix)
		}
	}
	return all, err
}

// noteIfPrivate says so if no machine outside their network can reach any of peers. A node that listens only on loopback is meant for
// its own machine.
func (a *app) noteIfPrivate(peers []peer.AddrInfo) {
	var all []multiaddr.Multiaddr
	for _, p := range peers {
		all = append(all, p.Addrs...)
	}
	all = slices.DeleteFunc(all, manet.IsIPLoopback)
	if len(all) > 0 && !slices.ContainsFunc(all, manet.IsPublicAddr) {
		a.note("no address is public; for a machine outside this network, repeat with --addr HOST:PORT")
	}
}
