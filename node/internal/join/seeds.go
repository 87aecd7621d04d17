// Package join runs and reports on the ways in which a node finds its network: bootstrap peers, discovery and the peer cache.
package join

import (
	"context"
	"sync"

	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/bootstrap"
)

// Seeds runs the bootstrap.Dialer of the current list. Its methods are safe for concurrent use.
type Seeds struct {
	mu      sync.Mutex
	addrs   []string
	dialer  *bootstrap.Dialer
	retired bootstrap.Counters // of the earlier dialers
	stop    context.CancelFunc // ends the dialer that is running; nil before Run
}

// Replace switches to a dialer for another list. Connections to peers that are no longer listed stay open, but can now be trimmed.
func (b *Seeds) Replace(addrs []string, d *bootstrap.Dialer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.dialer != nil {
		b.retired = addDials(b.retired, b.dialer.Counters())
	}
	if b.addrs, b.dialer = addrs, d; b.stop != nil {
		b.stop()
	}
}

func (b *Seeds) current() (addrs []string, d *bootstrap.Dialer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.addrs, b.dialer
}

// Run runs one dialer after the other until ctx is done.
func (b *Seeds) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		turn, stop := context.WithCancel(ctx)
		b.mu.Lock()
		d := b.dialer
		b.stop = stop
		b.mu.Unlock()
		err := d.Run(turn)
		replaced := turn.Err() != nil
		if stop(); err != nil || !replaced {
			return err
		}
	}
	return nil
}

// Addrs returns the list as it is configured. The caller must not modify it.
func (b *Seeds) Addrs() []string {
	addrs, _ := b.current()
	return addrs
}

// State returns the state of the current dialer.
func (b *Seeds) State() bootstrap.State {
	_, d := b.current()
	return d.State()
}

// OwnAddrs returns the listed addresses that have this node's peer id.
func (b *Seeds) OwnAddrs(ctx context.Context) (addrs []multiaddr.Multiaddr, complete bool) {
	_, d := b.current()
	return d.OwnAddrs(ctx)
}

// Counters returns the totals of all dialers.
func (b *Seeds) Counters() bootstrap.Counters {
	b.mu.Lock()
	defer b.mu.Unlock()
	return addDials(b.retired, b.dialer.Counters())
}

func addDials(x, y bootstrap.Counters) bootstrap.Counters {
	return bootstrap.Counters{
		OK: x.OK + y.OK, Refused: x.Refused + y.Refused, Timeout: x.Timeout + y.Timeout, IDMismatch: x.IDMismatch + y.IDMismatch,
		Security: x.Security + y.Security, DNS: x.DNS + y.DNS, Other: x.Other + y.Other,
	}
}
