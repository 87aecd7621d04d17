// This file delays the redial of a bootstrap peer that the node does not need at present. For example:
//
//  1. A hundred nodes name one bootstrap peer, whose connection manager closes the connections above its limit.
//  2. Each closed node has other neighbours by then. If it redialled at once, the peer would close another connection.
//  3. So the node waits, twice as long after each closure. It stops waiting as soon as it is short of neighbours.
//
// A closure for another reason looks the same, and is treated the same. A peer that cannot be dialled gets no such delay, because
// it may be the only path to another part of the network.

package bootstrap

import (
	"context"
	"time"
)

// needCheck is how often a waiting Dialer checks whether it needs the peer again. Guess.
const needCheck = 2 * time.Second

// backOff delays the redial of t, whose connection has been closed the given number of times, while there are enough neighbours.
func (d *Dialer) backOff(ctx context.Context, t *target, closures int) {
	end := time.Now().Add(d.spareDelay(closures))
	d.delayDial(ctx, t, func() time.Duration {
		left := time.Until(end)
		if left <= 0 || !d.enough() {
			return 0
		}
		t.setRetry(end)
		return min(left, needCheck)
	})
}

// pause delays the redial of t for as long as Config.Paused returns true.
func (d *Dialer) pause(ctx context.Context, t *target) {
	d.delayDial(ctx, t, func() time.Duration {
		if d.cfg.Paused == nil || !d.cfg.Paused() {
			return 0
		}
		return needCheck
	})
}

// delayDial waits for the times that next returns, until one is 0, t is connected by other means, or ctx ends.
func (d *Dialer) delayDial(ctx context.Context, t *target, next func() time.Duration) {
	defer t.setBackingOff(false)
	for ctx.Err() == nil && !d.connected(t) {
		delay := next()
		if delay == 0 {
			return
		}
		t.setBackingOff(true)
		d.awaitConnection(ctx, t, delay)
	}
}

func (t *target) setBackingOff(backingOff bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.backingOff = backingOff
}
