// This file holds the closing of hole-punched connections that have stopped working.

package nat

import (
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/quic-go/quic-go"
)

// A hole lasts only while both NATs keep their address and mapping. Afterwards QUIC would wait 30 s for its idle timeout, during which
// libp2p neither uses a relay nor punches again. The limits are guesses.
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

// closeStalledLoop closes the stalled QUIC connections to peers with which hole punching was tried. It sends nothing.
func (p *holePuncher) closeStalledLoop(n network.Network) {
	every := time.NewTicker(stallCheck)
	defer every.Stop()
	var last map[network.Conn]progress
	for {
		select {
		case <-p.done:
			return
		case <-every.C:
		}
		current := map[network.Conn]progress{}
		for _, punch := range p.last() {
			for _, c := range n.ConnsToPeer(punch.Peer) {
				var q *quic.Conn
				if !publicAndDirect(c) || !c.As(&q) {
					continue
				}
				state, stats := last[c], q.ConnectionStats()
				if state.stalled(stats.PacketsReceived, stats.PacketsSent) {
					p.log.Debug("closing a stalled direct connection", "peer", punch.Peer)
					_ = c.Close() // the connection is unusable even on error
				}
				current[c] = state
			}
		}
		last = current
	}
}
