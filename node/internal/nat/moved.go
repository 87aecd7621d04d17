// This file handles a change of the machine's addresses.

package nat

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
)

// movedPingTimeout bounds a ping whose answer does not matter.
const movedPingTimeout = time.Second

// followInterfaces runs until ctx is done. When the machine gains or loses an address, it sends something on the connections that
// it has opened. The replica replaces those that no longer get an answer, but cannot notice that on an idle one.
func (r *Manager) followInterfaces(ctx context.Context, changed <-chan struct{}) {
	var knownAdded, knownRemoved map[string]time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
		added, removed := r.cfg.Interfaces.Changes(time.Now())
		if len(added) > 0 {
			r.relays.retryNow()
		}
		if !maps.Equal(added, knownAdded) || !maps.Equal(removed, knownRemoved) {
			r.pingDialled(ctx)
		}
		knownAdded, knownRemoved = added, removed
	}
}

func (r *Manager) pingDialled(ctx context.Context) {
	ctx, cancel := context.WithTimeout(network.WithNoDial(ctx, "moved"), movedPingTimeout)
	defer cancel()
	h := *r.host.Load()
	var pings sync.WaitGroup
	for _, c := range h.Network().Conns() {
		if c.Stat().Direction != network.DirOutbound {
			continue
		}
		pings.Go(func() {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			<-ping.Ping(ctx, h, c.RemotePeer())
		})
	}
	pings.Wait()
}
