// This file holds the long backoff from a bootstrap peer that the node does not need at present.

package bootstrap

import (
	"context"
	"time"
)

// shortageCheck is how often a Dialer that is backing off from a peer checks whether there are still enough neighbours.
// It is the most time that the backoff can cost. The check is cheap.
const shortageCheck = 2 * time.Second

// backOff waits while the node has enough neighbours without t, whose connection has ended ends times. It returns when
// the backoff expires, t is connected by other means, neighbours are missing, or ctx is done.
//
// A connection manager does not announce that it trimmed a connection, and the trimmed peer must not reconnect
// immediately. A connection lost for another reason looks the same, but is not needed in the meantime. The backoff does
// not apply to an unreachable peer, which may be the only path to another part of the network.
func (d *Dialer) backOff(ctx context.Context, t *target, ends int) {
	end := time.Now().Add(exponential(d.cfg.MaxBackoff, ends-1, d.cfg.SpareBackoff))
	defer t.setBackingOff(false)
	for ctx.Err() == nil && !d.connected(t) && d.enough() {
		left := time.Until(end)
		if left <= 0 {
			return
		}
		t.setBackingOff(true)
		t.setRetry(end)
		d.awaitConnection(ctx, t, min(left, shortageCheck))
	}
}

// pause waits for as long as Config.Paused holds and t is not connected by other means.
func (d *Dialer) pause(ctx context.Context, t *target) {
	defer t.setBackingOff(false)
	for ctx.Err() == nil && !d.connected(t) && d.cfg.Paused != nil && d.cfg.Paused() {
		t.setBackingOff(true)
		d.awaitConnection(ctx, t, shortageCheck)
	}
}

func (t *target) setBackingOff(backingOff bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.backingOff = backingOff
}
