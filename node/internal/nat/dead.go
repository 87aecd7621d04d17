// This file closes connections that have stopped working. Their transports would keep them for 30 s or more, during which libp2p
// dials no replacement. A relayed connection ends with the connection to its relay.

package nat

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/quic-go/quic-go"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/hostaddr"
)

// A hole lasts only while both NATs keep their address and mapping, so punched connections are checked for replies. The limits are
// guesses.
const (
	stallCheck  = 2 * time.Second
	stallChecks = 4 // in a row without a received packet; counted rather than timed, so that a suspended process closes nothing
	stallSent   = 4 // packets sent meanwhile; an idle connection may end with an acknowledgement, which gets no reply
)

// progress is the state of a QUIC connection at the last check that found a newly received packet.
type progress struct {
	received, sent uint64
	silentChecks   int // since then
}

// stalled takes the connection's current packet counts, and reports whether its packets have long gone unanswered.
func (p *progress) stalled(received, sent uint64) bool {
	if received != p.received {
		*p = progress{received: received, sent: sent}
		return false
	}
	p.silentChecks++
	return p.silentChecks >= stallChecks && sent-p.sent >= stallSent
}

// connWatch holds what is needed to tell whether the direct connections of a host still work.
type connWatch struct {
	mu    sync.Mutex
	conns map[network.Conn]*watched
}

type watched struct {
	source multiaddr.Multiaddr // the local IP address
	progress
}

func (w *connWatch) add(c network.Conn) {
	if addrs.IsCircuit(c.RemoteMultiaddr()) {
		return
	}
	source := sourceOf(c)
	w.mu.Lock()
	defer w.mu.Unlock()
	if !c.IsClosed() {
		w.conns[c] = &watched{source: source}
	}
}

func (w *connWatch) remove(c network.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.conns, c)
}

// matching returns the connections for which isDead is true.
func (w *connWatch) matching(isDead func(network.Conn, *watched) bool) (dead []network.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c, state := range w.conns {
		if isDead(c, state) {
			dead = append(dead, c)
		}
	}
	return dead
}

// sourceOf returns the IP address from which c sends. A transport over UDP reports only the wildcard on which it listens.
func sourceOf(c network.Conn) multiaddr.Multiaddr {
	local := c.LocalMultiaddr()
	if remote, ok := addrs.IP(c.RemoteMultiaddr()); ok && manet.IsIPUnspecified(local) {
		local, _ = manet.FromIP(hostaddr.SourceFor(remote).AsSlice()) // nil without a route
	}
	return local
}

// closeDeadLoop closes dead connections until ctx is done. It sends nothing, and has no timer before the first hole punch.
func (r *Manager) closeDeadLoop(ctx context.Context, interfacesChanged <-chan struct{}) {
	n, w := (*r.host.Load()).Network(), &connWatch{conns: map[network.Conn]*watched{}}
	notifee := &network.NotifyBundle{
		ConnectedF:    func(_ network.Network, c network.Conn) { w.add(c) },
		DisconnectedF: func(_ network.Network, c network.Conn) { w.remove(c) },
	}
	n.Notify(notifee)
	defer n.StopNotify(notifee)
	for _, c := range n.Conns() {
		w.add(c)
	}
	closeAll := func(reason string, isDead func(network.Conn, *watched) bool) {
		for _, c := range w.matching(isDead) {
			r.cfg.Logger.Debug("closing a dead connection", "peer", c.RemotePeer(), "reason", reason)
			_ = c.Close() // the connection is unusable even on error
		}
	}
	var tick <-chan time.Time
	for firstPunch := r.punches.firstTried; ; {
		select {
		case <-ctx.Done():
			return
		case <-interfacesChanged:
			added, removed := r.cfg.Interfaces.Changes(time.Now())
			closeAll("its local address has gone", func(_ network.Conn, c *watched) bool { return has(removed, c.source) })
			if len(added) > 0 {
				r.relays.retryNow()
			}
		case <-firstPunch:
			firstPunch, tick = nil, time.Tick(stallCheck)
		case <-tick:
			closeAll("it gets no replies", stalledAfter(r.punches.last()))
		}
	}
}

// stalledAfter returns a test for the stalled QUIC connections to the peers of punches. Each call of it counts as one check.
func stalledAfter(punches []HolePunch) func(network.Conn, *watched) bool {
	return func(c network.Conn, state *watched) bool {
		var q *quic.Conn
		punched := slices.ContainsFunc(punches, func(p HolePunch) bool { return p.Peer == c.RemotePeer() })
		if !punched || !publicAndDirect(c) || !c.As(&q) {
			return false
		}
		stats := q.ConnectionStats()
		return state.stalled(stats.PacketsReceived, stats.PacketsSent)
	}
}
