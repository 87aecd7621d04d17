// This file wires package hostaddr: the choice of this node's address.

package node

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// chooseAddress returns the value of this node's key node.ip.
func (n *Node) chooseAddress(advertised []multiaddr.Multiaddr) string {
	return n.address.Choose(advertised, n.memberIPs)
}

// memberIPs returns the remote address of each directly connected member.
func (n *Node) memberIPs() (all []netip.Addr) {
	for _, p := range n.host.Network().Peers() {
		conns := n.host.Network().ConnsToPeer(p)
		if len(conns) > 0 && n.gate.Admits(p) && addrs.SupportsNetwork(n.host, p, n.info.Network) {
			all = append(all, addrrank.IPs([]multiaddr.Multiaddr{addrs.BestConn(conns).RemoteMultiaddr()})...)
		}
	}
	return all
}

// expectedIPs returns the first address of each bootstrap peer, and of each peer in the cache or the invite.
func (n *Node) expectedIPs() (all []netip.Addr) {
	peers, _ := bootstrap.ParseSeeds(n.cfg.Network.Bootstrap) // validated at startup
	for _, cached := range n.cachedPeers {
		peers = append(peers, cached.Info)
	}
	for _, p := range peers {
		all = append(all, addrrank.IPs(p.Addrs[:min(len(p.Addrs), 1)])...)
	}
	return all
}

// ownAddrs returns the advertised addresses, those at the chosen IP address first.
func (n *Node) ownAddrs() []multiaddr.Multiaddr {
	all := n.host.Addrs()
	return addrrank.ChosenFirst(all, addrrank.Chosen(all, n.self.IP()), len(all))
}

// withConfiguredAddress adds the addresses that network.address selects. found are the addresses that the host detected.
func (n *Node) withConfiguredAddress(advertised, found []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	if n.address.Setting == "" {
		return advertised
	}
	configured := n.address.Configured(found)
	others := slices.DeleteFunc(advertised, func(a multiaddr.Multiaddr) bool { return multiaddr.Contains(configured, a) })
	return append(configured, others...)
}

func (n *Node) reportAddress(_ context.Context, r *feature.Report) error {
	if n.self.IP() == addrrank.NoAddress {
		p := feature.Fail(codeNoAddress,
			fmt.Sprintf("network.address = %q matches no usable address of this machine", n.address.Setting),
			"bring the interface up, or correct network.address; the node must listen on that IP family")
		r.AddProblems(p)
		r.Add(p.Check("address"))
	} else if n.cfg.Profile != ProfileLocal && allLoopback(n.host.Addrs()) {
		p := feature.Warn(codeLoopbackOnly, "this node advertises only loopback addresses, so no other machine can dial it",
			"bring an interface up, or correct network.listen and network.announce; for tests on one machine, use --profile local")
		r.AddProblems(p)
		r.Add(p.Check("address"))
	}
	return nil
}

func allLoopback(list []multiaddr.Multiaddr) bool {
	return len(list) > 0 && !slices.ContainsFunc(list, func(addr multiaddr.Multiaddr) bool { return !manet.IsIPLoopback(addr) })
}
