// This file makes the host of a subscription that is given none.

package subscriber

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/holepunch"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/discovery/hostopts"
)

// How long a new host waits for its public address, and how often it checks. libp2p itself checks after 250 and 750 ms.
const publicAddrWait, publicAddrPoll = time.Second, 20 * time.Millisecond

// newHost returns a host that can reach members behind NATs. Hole punching needs the ports of listeners.
func newHost(members []peer.AddrInfo, failures *hostopts.Failures) (host.Host, error) {
	listen := libp2p.NoListenAddrs
	if slices.ContainsFunc(members, isOnAnotherMachine) {
		listen = libp2p.ListenAddrStrings(
			"/ip4/0.0.0.0/tcp/0", "/ip4/0.0.0.0/udp/0/quic-v1", "/ip6/::/tcp/0", "/ip6/::/udp/0/quic-v1")
	}
	shared, err := hostopts.New(hostopts.Config{Failures: failures, DialsBrowserAddrs: true})
	if err != nil {
		return nil, err
	}
	offer := new(punchOffer)
	h, err := libp2p.New(shared, listen, libp2p.EnableRelay(), libp2p.EnableHolePunching(holepunch.WithAddrFilter(offer)))
	if err == nil {
		offer.listening.Store(new(h.Network().ListenAddresses()))
	}
	return h, err
}

// punchOffer is a holepunch.AddrFilter. A relay observes only the transport of its one connection, and a member may offer
// only the other. So every listener is offered at each observed IP address, since most NATs keep the port.
type punchOffer struct {
	listening atomic.Pointer[[]multiaddr.Multiaddr]
}

func (o *punchOffer) FilterLocal(_ peer.ID, observed []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	listening, all := o.listening.Load(), slices.Clone(observed)
	if listening == nil {
		return all
	}
	for _, public := range observed {
		for _, listener := range *listening {
			if listener[0].Code() == public[0].Code() {
				all = append(all, slices.Concat(public[:1], listener[1:]))
			}
		}
	}
	return multiaddr.Unique(all)
}

func (*punchOffer) FilterRemote(_ peer.ID, addrs []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	return addrs
}

func isOnAnotherMachine(member peer.AddrInfo) bool {
	return slices.ContainsFunc(member.Addrs, func(a multiaddr.Multiaddr) bool { return !manet.IsIPLoopback(a) })
}

// prepareHolePunching connects to the relays of members, and waits until h has learnt its public address from them. A member
// punches a hole as soon as a relayed connection opens, and much later if h was not ready.
func prepareHolePunching(ctx context.Context, h host.Host, members []peer.AddrInfo) {
	relays := relaysOf(members)
	ctx, cancel := context.WithTimeout(ctx, publicAddrWait)
	var dials sync.WaitGroup
	defer dials.Wait()
	defer cancel()
	for _, relay := range relays {
		dials.Go(func() { _ = conns.Dial(ctx, h, conns.Relay, relay) }) // the follower dials it again, and reports a failure
	}
	for len(relays) > 0 && ctx.Err() == nil && !slices.Contains(h.Mux().Protocols(), holepunch.Protocol) {
		time.Sleep(publicAddrPoll)
	}
}

func relaysOf(members []peer.AddrInfo) []peer.AddrInfo {
	var addrs []multiaddr.Multiaddr
	for _, member := range members {
		for _, addr := range member.Addrs {
			relay, circuit := multiaddr.SplitFunc(addr, func(c multiaddr.Component) bool { return c.Code() == multiaddr.P_CIRCUIT })
			if _, id := peer.SplitAddr(relay); len(circuit) > 0 && id != "" {
				addrs = append(addrs, relay)
			}
		}
	}
	relays, _ := peer.AddrInfosFromP2pAddrs(addrs...) // each has an ID
	return relays
}
