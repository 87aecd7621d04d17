// This file holds the test dials of netcheck, and the identification of the bootstrap peers that they need.

package node

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/node/internal/dialback"
)

// netcheckIdentifyTimeout limits the search for the peers behind the bootstrap addresses without a peer ID (guess).
const netcheckIdentifyTimeout = 3 * time.Second

// testDials dials the peer about or, if it is "", the bootstrap peers and a few connected ones.
func (n *Node) testDials(ctx context.Context, about peer.ID) []dialback.Dial {
	var seeds []peer.AddrInfo
	var failed []dialback.Dial
	if about == "" {
		seeds, failed = n.identifyBootstrap(ctx)
	}
	return append(dialback.DialEach(ctx, n.gater, n.netcheckTargets(about, seeds)), failed...)
}

// identifyBootstrap returns the bootstrap peers. An address without a peer ID is replaced by one peer that answers there, or else
// reported as a failed dial.
func (n *Node) identifyBootstrap(ctx context.Context) (seeds []peer.AddrInfo, failed []dialback.Dial) {
	seeds, _ = bootstrap.ParseSeeds(n.bootstrap.Addrs()) // validated at startup
	errs := make([]error, len(seeds))
	var wg sync.WaitGroup
	for i, seed := range seeds {
		if seed.ID != "" {
			continue
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, netcheckIdentifyTimeout)
			defer cancel()
			var once sync.Once
			errs[i] = bootstrap.Identify(ctx, n.host, seed.Addrs, func(found peer.AddrInfo) {
				if found.ID != n.info.ID {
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
