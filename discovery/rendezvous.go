package discovery

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

const (
	// tableRetry is the initial backoff before an empty routing table is checked again; it doubles up to maxRetry. The
	// check is cheap, and a new peer enters the table one round trip after it is identified.
	tableRetry = 250 * time.Millisecond

	// eagerRetry is the initial backoff after a failed advertisement; it doubles up to maxRetry.
	eagerRetry = time.Second
	maxRetry   = 30 * time.Second

	// lookupDelay is how long neighbours must be missing before the DHT is queried; the delay between lookups doubles
	// up to maxRetry. A first neighbour advertises others within a round trip, whereas every lookup dials the same few
	// nodes closest to the rendezvous, which would be overloaded when many nodes start together.
	lookupDelay = 5 * time.Second

	// firstAdvertise delays a node's first DHT record until after its start, for the same reason. firstRenewal is the
	// delay before the first renewal; it grows fourfold up to Config.AdvertiseInterval, because the nodes closest to
	// the rendezvous change most while a network is starting.
	firstAdvertise = 30 * time.Second
	firstRenewal   = 5 * time.Minute
	renewalGrowth  = 4

	// firstRecords is how many of the nodes that start together store a record before the first renewal (guess).
	firstRecords = 4
)

// rendezvousDHT is what the rendezvous loops need of a DHT.
type rendezvousDHT interface {
	size() int
	advertise(ctx context.Context) error
	find(ctx context.Context, found func(peer.AddrInfo)) error
}

// backoff is an exponential backoff. Each delay is a random duration between half of the current value and all of it.
type backoff struct {
	first, most time.Duration
	growth      time.Duration // factor; less than 2 means 2
	now         time.Duration // last delay before jitter; 0 at the start
}

func (b *backoff) next() time.Duration {
	b.now = min(max(b.first, max(b.growth, 2)*b.now), b.most)
	return jitter(b.now)
}

func (b *backoff) reset() { b.now = 0 }

// jitter returns a random duration between d/2 and d.
func jitter(d time.Duration) time.Duration { return d/2 + rand.N(d/2+1) }

// sleep waits for d, but for at most least after a wake. It reports whether it was woken; the caller checks ctx.
func sleep(ctx context.Context, d time.Duration, wake <-chan struct{}, least time.Duration) (woken bool) {
	end := time.Now().Add(d)
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return woken
		case <-timer.C:
			return woken
		case <-wake:
			woken = true
			if soon := time.Now().Add(jitter(least)); soon.Before(end) {
				end = soon
				timer.Reset(time.Until(soon))
			}
		}
	}
}

// advertiseLoop keeps this node's record in the DHT until ctx is done. wake signals that there is a new peer to
// advertise to.
func (d *Discovery) advertiseLoop(ctx context.Context, r rendezvousDHT, wake <-chan struct{}) {
	table := backoff{first: tableRetry, most: maxRetry}
	failed := backoff{first: eagerRetry, most: maxRetry}
	renewal := backoff{first: firstRenewal, most: d.cfg.AdvertiseInterval, growth: renewalGrowth}
	fresh := true
	for ctx.Err() == nil {
		if r.size() == 0 {
			renewal.reset()
			if sleep(ctx, table.next(), wake, tableRetry) {
				table.reset()
			}
			continue
		}
		table.reset()
		records := sampleSize
		if fresh {
			sleep(ctx, jitter(firstAdvertise), nil, 0)
			fresh, records = false, firstRecords
		}
		if ctx.Err() != nil || !d.isAdvertiser(records) {
			sleep(ctx, renewal.next(), nil, 0)
			continue
		}
		if err := r.advertise(ctx); err != nil {
			if ctx.Err() == nil {
				d.count.advertiseFailures.Add(1)
				d.log.Debug("DHT advertisement failed", "err", err)
			}
			sleep(ctx, failed.next(), nil, 0)
			continue
		}
		failed.reset()
		d.count.advertisements.Add(1)
		now := time.Now()
		d.count.lastAdvertise.Store(&now)
		sleep(ctx, renewal.next(), nil, 0)
	}
}

// isAdvertiser decides whether this node stores its record this time, so that a large network has about the given number. A record
// costs about ten connections, more than the node needs for its neighbours, and each node that a lookup finds knows further ones. A
// node that lacks neighbours always stores one.
func (d *Discovery) isAdvertiser(records int) bool {
	known := d.count.candidates.Load()
	return d.shortage() != noShortage || known < sampleSize || rand.Int64N(known+1) < int64(records)
}

// lookupLoop looks up other nodes until ctx is done: repeatedly while there have been too few neighbours for longer
// than lookupDelay, with backoff while there are too few chosen ones, and rarely otherwise. wake signals that a
// neighbour connected or disconnected.
func (d *Discovery) lookupLoop(ctx context.Context, r rendezvousDHT, wake <-chan struct{}) {
	table := backoff{first: tableRetry, most: maxRetry}
	eager := backoff{first: lookupDelay, most: maxRetry}
	slow := backoff{first: maxRetry, most: d.cfg.LookupInterval}
	for ctx.Err() == nil {
		if r.size() == 0 {
			if sleep(ctx, table.next(), wake, tableRetry) {
				table.reset()
			}
			continue
		}
		table.reset()
		d.awaitLookup(ctx, &eager, &slow, wake)
		if ctx.Err() != nil {
			return
		}
		d.count.lookups.Add(1)
		err := r.find(ctx, func(info peer.AddrInfo) { d.offer(ctx, info) })
		if err != nil && ctx.Err() == nil {
			d.count.lookupFailures.Add(1)
			d.log.Debug("DHT lookup failed", "err", err)
		}
	}
}

// awaitLookup waits until the next lookup is due.
func (d *Discovery) awaitLookup(ctx context.Context, eager, slow *backoff, wake <-chan struct{}) {
	seldom := time.Now().Add(jitter(d.cfg.LookupInterval))
	for ctx.Err() == nil {
		switch d.shortage() {
		case shortOfNeighbours:
			if d.lasts(ctx, shortOfNeighbours, time.Now().Add(eager.next()), wake) {
				return
			}
		case shortOfChosen:
			if d.lasts(ctx, shortOfChosen, time.Now().Add(slow.next()), wake) {
				return
			}
		default:
			eager.reset()
			slow.reset()
			if d.lasts(ctx, noShortage, seldom, wake) {
				return
			}
		}
	}
}
