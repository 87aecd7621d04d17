// This file holds the loop that keeps a peer connected.

package conns

import (
	"context"
	"math/rand/v2"
	"time"
)

// Want says how Keep reaches a peer, and how much it is needed.
type Want struct {
	Delays

	// Attempt tries once to connect to a peer of the claim, and reports whether it has. It may change the claim's peers.
	Attempt func(context.Context) bool
	// Refresh is called at growing intervals, from Max to Spare, while the peer is connected. It may be nil.
	Refresh func(context.Context)
	// Enough reports whether the node has enough neighbours without this peer. If it is nil, it never has.
	Enough func() bool
	// Paused reports whether the node needs no such peer at all, so that only the first attempt is made. It may be nil.
	Paused func() bool
	// Report is called whenever the status changes.
	Report func(Status)
}

func (w Want) need() need {
	switch {
	case w.Paused != nil && w.Paused():
		return paused
	case w.Enough != nil && w.Enough():
		return optional
	}
	return needed
}

// Keep keeps a peer of the claim connected until ctx ends, and then releases the claim's peers. A connection that something else has
// opened counts too.
func (c *Claim) Keep(ctx context.Context, w Want) {
	defer c.Set()
	changed := c.Changed()
	schedule := redial{Delays: w.Delays, int64N: rand.Int64N}
	var reported Status
	for reached := false; ctx.Err() == nil; {
		var next step
		if reached || c.IsConnected() { // a connection that has already closed still counts, as a short one
			next = schedule.connected(time.Now())
		} else {
			next = schedule.disconnected(w.need(), time.Now())
		}
		if next.Status != reported {
			reported = next.Status
			w.Report(reported)
		}
		switch {
		case reached:
			reached = false
		case next.dial:
			if reached = w.Attempt(ctx); !reached && ctx.Err() == nil {
				schedule.failed(w.need(), time.Now())
			}
		case next.refresh && w.Refresh != nil:
			w.Refresh(ctx)
		default:
			select {
			case <-ctx.Done():
			case <-changed:
			case <-time.After(time.Until(next.wake)):
			}
		}
	}
}
