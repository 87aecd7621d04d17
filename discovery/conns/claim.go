// This file protects the peers that a component wants.

package conns

import (
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
)

// protectTag protects the held peers in the host's connection manager.
const protectTag = "p2pnode"

// Claim is a set of peers that one component wants for one reason. They need not be connected. Claims are independent, even if they have
// the same reason. The component must release its peers when it ends, because the host may outlive it.
type Claim struct {
	host   host.Host
	driver *driver
	why    Reason

	// The driver's mutex guards both.
	peers   map[peer.ID]struct{}
	changed chan struct{} // nil until Changed is called
}

// NewClaim returns a claim that holds no peer.
func NewClaim(h host.Host, why Reason) *Claim {
	return &Claim{host: h, driver: driverOf(h), why: why, peers: map[peer.ID]struct{}{}}
}

// Hold holds one peer until release is called.
func Hold(h host.Host, why Reason, p peer.ID) (release func()) {
	c := NewClaim(h, why)
	c.Hold(p)
	return func() { c.Release(p) }
}

// Hold adds p to the claim, unless it is there.
func (c *Claim) Hold(p peer.ID) {
	c.driver.mu.Lock()
	defer c.driver.mu.Unlock()
	c.hold(p)
}

// Release removes p from the claim, if it is there. It closes no connection.
func (c *Claim) Release(p peer.ID) {
	c.driver.mu.Lock()
	defer c.driver.mu.Unlock()
	c.release(p)
}

// Set makes peers the only ones that the claim holds. Without any, it releases all.
func (c *Claim) Set(peers ...peer.ID) {
	c.driver.mu.Lock()
	defer c.driver.mu.Unlock()
	for _, p := range peers {
		c.hold(p)
	}
	for p := range c.peers {
		if !slices.Contains(peers, p) {
			c.release(p)
		}
	}
}

func (c *Claim) hold(p peer.ID) {
	if _, holds := c.peers[p]; holds {
		return
	}
	c.peers[p] = struct{}{}
	c.driver.table.hold(p, c.why)
	c.host.ConnManager().Protect(p, protectTag)
	c.updateWatchers()
}

func (c *Claim) release(p peer.ID) {
	if _, holds := c.peers[p]; !holds {
		return
	}
	delete(c.peers, p)
	c.driver.table.release(p, c.why)
	if c.driver.table.held(p) == 0 {
		c.host.ConnManager().Unprotect(p, protectTag)
	}
	c.updateWatchers()
}

// IsConnected reports whether any peer of the claim is connected, even if only through a relay.
func (c *Claim) IsConnected() bool {
	c.driver.mu.Lock()
	peers := slices.Collect(maps.Keys(c.peers))
	c.driver.mu.Unlock()
	return slices.ContainsFunc(peers, func(p peer.ID) bool { return c.host.Network().Connectedness(p) != network.NotConnected })
}

// Changed returns a channel that receives a value after a connection to a peer of the claim has opened or closed. Values do not pile up.
func (c *Claim) Changed() <-chan struct{} {
	c.driver.mu.Lock()
	defer c.driver.mu.Unlock()
	if c.changed == nil {
		c.changed = make(chan struct{}, 1)
		c.updateWatchers()
	}
	return c.changed
}

func (c *Claim) updateWatchers() {
	if c.changed != nil && len(c.peers) > 0 {
		c.driver.watchers[c] = struct{}{}
	} else {
		delete(c.driver.watchers, c)
	}
}

func (c *Claim) signal(p peer.ID) {
	if _, holds := c.peers[p]; holds {
		select {
		case c.changed <- struct{}{}:
		default: // a signal is already pending
		}
	}
}
