// This file holds port mapping by UPnP and NAT-PMP.

package nat

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	basichost "github.com/libp2p/go-libp2p/p2p/host/basic"
	"github.com/multiformats/go-multiaddr"
)

// gatewaySearchInterval is the time between searches for a gateway, each of which takes 10 s, until one is found. Guess.
const gatewaySearchInterval = 5 * time.Minute

// portMapper is a NATManager that keeps searching for a gateway. libp2p's own searches only once at startup, which after a
// power failure is before the gateway is back. It is safe for concurrent use.
type portMapper struct {
	manager   atomic.Pointer[basichost.NATManager] // from the latest search
	stop      context.CancelFunc
	searching sync.WaitGroup
}

// newPortMapper calls search, which starts a search for a gateway, repeatedly until one is found.
func newPortMapper(search func() basichost.NATManager) *portMapper {
	ctx, stop := context.WithCancel(context.Background())
	r := &portMapper{stop: stop}
	r.manager.Store(new(search()))
	r.searching.Go(func() {
		for again := time.Tick(gatewaySearchInterval); ; {
			select {
			case <-ctx.Done():
				return
			case <-again:
			}
			if r.HasDiscoveredNAT() {
				return
			}
			(*r.manager.Load()).Close()
			r.manager.Store(new(search()))
		}
	})
	return r
}

// GetMapping implements basichost.NATManager.
func (r *portMapper) GetMapping(inside multiaddr.Multiaddr) (outside multiaddr.Multiaddr) {
	return (*r.manager.Load()).GetMapping(inside)
}

// HasDiscoveredNAT implements basichost.NATManager.
func (r *portMapper) HasDiscoveredNAT() bool { return (*r.manager.Load()).HasDiscoveredNAT() }

// Close removes the port mappings.
func (r *portMapper) Close() error {
	r.stop()
	r.searching.Wait()
	return (*r.manager.Load()).Close()
}
