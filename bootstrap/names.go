// This file holds the Dialer's handling of names: bootstrap addresses without a peer ID, each of which may lead to several peers.

package bootstrap

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/discovery/conns"
)

// enoughMet is the number of peers after which a scan leaves the remaining addresses of a name to later scans (guess). It keeps the
// nodes of a large service from all connecting to each other at once.
const enoughMet = 16

// name is the state of a target without a peer ID. The target's mutex guards met, own and first.
type name struct {
	met   map[string]peer.ID // by endpoint key: the peer that was connected there, or this host
	own   []ma.Multiaddr     // addresses at which this host's ID answered
	first bool               // the name led only to this host, and has not led to another peer since

	answered    chan struct{} // closed when a peer has answered or the first scan has ended
	setAnswered func()
}

func newName() *name {
	n := &name{met: map[string]peer.ID{}, answered: make(chan struct{})}
	n.setAnswered = sync.OnceFunc(func() { close(n.answered) })
	return n
}

// scan resolves the name t and connects to the peers at its addresses, one of which becomes the target's peer. While t is connected, it
// tries only addresses at which it has not met a peer. It reports whether it connected to a peer. If not, err is the reason, or nil if
// the name leads only to this host.
func (d *Dialer) scan(ctx context.Context, t *target) (connected bool, err *DialError) {
	defer t.name.setAnswered()
	started := time.Now()
	resolved := resolve(ctx, d.cfg.Resolver, t.info)
	endpoints := t.unmet(resolved.endpoints(), t.claim.IsConnected())
	var others atomic.Int32
	pending := func(yield func(endpoint) bool) {
		for _, i := range rand.Perm(len(endpoints)) {
			if others.Load() >= enoughMet || !yield(endpoints[i]) {
				return
			}
		}
	}
	met, causes := visit(ctx, d.host, pending, func(e endpoint) error {
		err := d.meet(ctx, t, e)
		if err == nil && e.ID != d.host.ID() {
			others.Add(1)
		}
		return err
	})
	if others.Load() > 0 {
		return true, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	// localhost also resolves to a loopback address on which this host may not listen.
	if met > 0 && t.peer == "" && !slices.ContainsFunc(endpoints, func(e endpoint) bool {
		return t.name.met[e.key] != d.host.ID() && !manet.IsIPLoopback(e.Addrs[0])
	}) {
		if !t.name.first {
			d.log.Info("bootstrap address leads only to this node; waiting for others", "addrs", t.info.Addrs)
		}
		t.name.first, t.failures = true, nil
		return false, nil
	}
	for _, e := range endpoints {
		if t.name.met[e.key] == d.host.ID() {
			for _, addr := range e.Addrs {
				causes.add(addr, errOwnAddress)
			}
		}
	}
	return false, resolved.unanswered(causes, time.Since(started))
}

// unmet forgets the endpoints that the name no longer has. It returns all of endpoints or, if t is connected, those at which no peer has
// been met.
func (t *target) unmet(endpoints []endpoint, connected bool) []endpoint {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !connected {
		clear(t.name.met)
	}
	if len(endpoints) > 0 { // a failed lookup says nothing about the name
		maps.DeleteFunc(t.name.met, func(key string, _ peer.ID) bool {
			return !slices.ContainsFunc(endpoints, func(e endpoint) bool { return e.key == key })
		})
	}
	return slices.DeleteFunc(endpoints, func(e endpoint) bool { return t.name.met[e.key] != "" })
}

// meet connects to a peer that was found behind the name t, unless it is this host.
func (d *Dialer) meet(ctx context.Context, t *target, e endpoint) error {
	if e.ID == d.host.ID() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.name.met[e.key] = e.ID
		if !ma.Contains(t.name.own, e.Addrs[0]) && len(t.name.own) < maxResolved {
			t.name.own = append(t.name.own, e.Addrs[0])
		}
		t.name.setAnswered()
		return nil
	}
	t.name.setAnswered()
	if gated, ok := d.host.(GatedHost); ok {
		gated.Introduce(e.ID)
	}
	if err := d.connect(ctx, t, e); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.peer != e.ID {
		d.log.Info("bootstrap peer found", "peer", e.ID, "address", e.Addrs[0])
	}
	t.name.met[e.key] = e.ID
	if !t.claim.IsConnected() || d.cfg.Foreign(t.peer) != "" {
		t.claim.Set(e.ID)
		t.peer = e.ID
	}
	t.status, t.failures, t.name.first = conns.Status{Connected: true}, nil, false // State must not wait for the name's silent addresses
	return nil
}

func (d *Dialer) connect(ctx context.Context, t *target, e endpoint) error {
	connect := func(info peer.AddrInfo) error { return conns.Dial(ctx, d.host, d.cfg.Reason, info) }
	if !e.answered {
		return connect(e.AddrInfo)
	}
	t.mu.Lock()
	t.name.first = false // there is another peer, even if it cannot be reached now
	t.mu.Unlock()
	return DialFound(d.host, e.AddrInfo, connect)
}

// rescan connects to the peers at the new addresses of a name that is already connected. That joins groups of nodes that saw
// different records at their start.
func (d *Dialer) rescan(ctx context.Context, t *target) {
	ctx, cancel := d.attemptContext(ctx)
	defer cancel()
	d.scan(ctx, t) // failures do not matter while a peer is connected
}

// ownAddrs returns the addresses of the name t at which this host's ID has answered. It waits for the first answer from any of them.
func (t *target) ownAddrs(ctx context.Context) []ma.Multiaddr {
	select {
	case <-t.name.answered:
	case <-ctx.Done():
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.name.own)
}
