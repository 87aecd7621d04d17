// This file holds the test dials, and the test for paths that silently drop large packets.

package netcheck

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/dialback"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// IdentifyTimeout limits the search for the peers behind the bootstrap addresses without a peer ID (guess).
const IdentifyTimeout = 3 * time.Second

// testDials dials the peer about or, if it is "", the bootstrap peers and a few connected ones.
func (k *Checker) testDials(ctx context.Context, about peer.ID) []dialback.Dial {
	var seeds []peer.AddrInfo
	var failed []dialback.Dial
	if about == "" {
		seeds, failed = IdentifySeeds(ctx, k.Host, k.Bootstrap)
	}
	return append(dialback.DialEach(ctx, k.Gater, k.targets(about, seeds)), failed...)
}

// IdentifySeeds returns the bootstrap peers. An address without a peer ID is replaced by one peer that answers there, or else
// reported as a failed dial.
func IdentifySeeds(ctx context.Context, h host.Host, list []string) (seeds []peer.AddrInfo, failed []dialback.Dial) {
	seeds, _ = bootstrap.ParseSeeds(list) // validated at startup
	errs := make([]error, len(seeds))
	var wg sync.WaitGroup
	for i, seed := range seeds {
		if seed.ID != "" {
			continue
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, IdentifyTimeout)
			defer cancel()
			var once sync.Once
			errs[i] = bootstrap.Identify(ctx, h, seed.Addrs, func(found peer.AddrInfo) {
				if found.ID != h.ID() {
					once.Do(func() { seeds[i] = peer.AddrInfo{ID: found.ID, Addrs: found.Addrs[:1]} }) // it may lack the other transport
					cancel()
				}
			})
		})
	}
	wg.Wait()
	for _, err := range errs {
		if e := (*bootstrap.DialError)(nil); errors.As(err, &e) {
			for _, addr := range slices.Sorted(maps.Keys(e.Failures)) {
				failed = append(failed, dialback.Dial{Addr: addr, Why: e.Failures[addr]})
			}
		}
	}
	return slices.DeleteFunc(seeds, func(seed peer.AddrInfo) bool { return seed.ID == "" }), failed
}

// targets returns the peers to test-dial: the peer about if it is given, and otherwise the bootstrap peers and a few
// connected peers. The latter are included because a bootstrap peer may be configured with a single transport.
func (k *Checker) targets(about peer.ID, seeds []peer.AddrInfo) (targets []peer.AddrInfo) {
	ids := k.Dialback.Peers(dialbackPeers)
	if about != "" {
		ids = []peer.ID{about}
	} else {
		targets = seeds
	}
	for _, id := range ids {
		conns := k.Host.Network().ConnsToPeer(id)
		switch {
		case len(conns) == 0:
			targets = append(targets, k.Host.Peerstore().PeerInfo(id))
		case about != "" || !addrs.IsCircuit(addrs.BestConn(conns).RemoteMultiaddr()): // a direct dial of a relayed peer is expected to fail
			targets = append(targets, peer.AddrInfo{ID: id, Addrs: k.Dialback.AdvertisedBy(id, addrs.BestConn(conns).RemoteMultiaddr())})
		}
	}
	left := maxDials
	seen := map[string]bool{}
	for i := range targets {
		t := &targets[i]
		t.Addrs = slices.DeleteFunc(slices.Clone(t.Addrs), func(addr multiaddr.Multiaddr) bool {
			key := t.ID.String() + addr.String()
			if t.ID == k.Host.ID() || addrs.IsCircuit(addr) || seen[key] || left == 0 {
				return true
			}
			seen[key] = true
			left--
			return false
		})
	}
	return targets
}

// mtuCauses tests the paths of the successful TCP dials. With anyPeer, it also tests the path on which TCP has failed last.
func (k *Checker) mtuCauses(ctx context.Context, dials []dialback.Dial, anyPeer bool) []feature.Problem {
	type path struct {
		addr multiaddr.Multiaddr
		mtu  int
	}
	var paths []path
	for _, addr := range k.Failures.Recent() {
		if anyPeer && addrs.IsTCP(addr) {
			paths = []path{{addr: addr}}
		}
	}
	for _, d := range dials {
		if addr, err := multiaddr.NewMultiaddr(d.Addr); err == nil && d.Why == "" && addrs.IsTCP(addr) && !manet.IsIPLoopback(addr) {
			paths = append(paths, path{addr: addr})
		}
	}
	var tests sync.WaitGroup
	for i := range paths {
		tests.Go(func() { paths[i].mtu = blackHoleMTU(ctx, paths[i].addr) })
	}
	tests.Wait()
	if paths = slices.DeleteFunc(paths, func(p path) bool { return p.mtu == 0 }); len(paths) == 0 {
		return nil
	}
	worst := slices.MinFunc(paths, func(a, b path) int { return a.mtu - b.mtu })
	return cause("path-mtu", fmt.Sprintf("set the MTU of the nodes' interfaces or container networks to %d; until then, keep UDP open for QUIC", worst.mtu),
		"the path to %s has an MTU of about %d bytes and silently drops larger packets, so TCP stalls", worst.addr[0].Value(), worst.mtu)
}
