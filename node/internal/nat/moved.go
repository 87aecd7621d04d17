// This file handles a change of the machine's addresses.

package nat

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/hostaddr"
)

// movedPingTimeout bounds a ping whose answer does not matter.
const movedPingTimeout = time.Second

// sourceOf returns the IP address from which c sends. A transport over UDP reports only the wildcard on which it listens.
func sourceOf(c network.Conn) multiaddr.Multiaddr {
	local := c.LocalMultiaddr()
	if remote, ok := addrs.IP(c.RemoteMultiaddr()); ok && manet.IsIPUnspecified(local) {
		local, _ = manet.FromIP(hostaddr.SourceFor(remote).AsSlice()) // nil without a route
	}
	return local
}

// trackSources keeps the source of each direct connection of n in sources, until stop is called.
func trackSources(n network.Network, sources *sync.Map) (stop func()) {
	add := func(n network.Network, c network.Conn) {
		if addrs.IsCircuit(c.RemoteMultiaddr()) {
			return
		}
		sources.Store(c, sourceOf(c))
		if c.IsClosed() {
			sources.Delete(c)
		}
	}
	notifee := &network.NotifyBundle{ConnectedF: add, DisconnectedF: func(_ network.Network, c network.Conn) { sources.Delete(c) }}
	n.Notify(notifee)
	for _, c := range n.Conns() {
		add(n, c)
	}
	return func() { n.StopNotify(notifee) }
}

// followInterfaces runs until ctx is done. It closes the connections whose local address has gone: a node behind a relay would be
// declared dead before silence had shown that. After any change of the addresses, it also sends something on the connections that it
// has opened. The replica replaces those that no longer get an answer, but cannot notice that on an idle one.
func (r *Manager) followInterfaces(ctx context.Context, changed <-chan struct{}) {
	var sources sync.Map
	defer trackSources((*r.host.Load()).Network(), &sources)()
	var knownAdded, knownRemoved map[string]time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
		added, removed := r.cfg.Interfaces.Changes(time.Now())
		for c, source := range sources.Range {
			if has(removed, source.(multiaddr.Multiaddr)) {
				_ = c.(network.Conn).Close() // the connection is unusable even on error
			}
		}
		if hasNew(added, knownAdded) {
			r.redialing.restartDials()
		}
		if len(added) > 0 {
			r.relays.retryNow()
		}
		if !maps.Equal(added, knownAdded) || !maps.Equal(removed, knownRemoved) {
			r.pingDialled(ctx)
		}
		knownAdded, knownRemoved = added, removed
	}
}

// hasNew reports whether the machine has gained any address in added since known was current.
func hasNew(added, known map[string]time.Time) bool {
	for addr, since := range added {
		if !known[addr].Equal(since) {
			return true
		}
	}
	return false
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
