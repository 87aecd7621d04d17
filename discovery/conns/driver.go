// This file connects the table to a host, and answers questions about its connections.

package conns

import (
	"sync"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
)

// driverKey is the key of the driver among the host's own metadata in its peerstore. All wrappers of a host lead to that.
const driverKey = "p2pnode/conns"

// creating keeps two callers from each giving one host a driver.
var creating sync.Mutex

// driver holds the table of one host. It lasts as long as the host, and has no goroutine.
type driver struct {
	network network.Network

	mu       sync.Mutex
	table    *table
	watchers map[*Claim]struct{} // the claims that hold a peer, and whose Changed has been called
}

func storedDriver(h host.Host) *driver {
	stored, _ := h.Peerstore().Get(h.ID(), driverKey) // nil if there is none
	d, _ := stored.(*driver)
	return d
}

// driverOf returns the driver of h. The first call for a host must not come from one of its notifications.
func driverOf(h host.Host) *driver {
	if d := storedDriver(h); d != nil {
		return d
	}
	creating.Lock()
	d := storedDriver(h)
	isNew := d == nil
	if isNew {
		d = &driver{network: h.Network(), table: newTable(), watchers: map[*Claim]struct{}{}}
		_ = h.Peerstore().Put(h.ID(), driverKey, d) // a peerstore in memory takes any value
	}
	creating.Unlock()
	if isNew {
		d.network.Notify(&network.NotifyBundle{ConnectedF: d.changed, DisconnectedF: d.changed})
	}
	return d
}

func (d *driver) changed(_ network.Network, c network.Conn) {
	p := c.RemotePeer()
	d.with(p, func(*table) {
		for claim := range d.watchers {
			claim.signal(p)
		}
	})
}

// with calls f with a table that has the present connections of p. libp2p notifies its listeners in no fixed order, so another one
// may ask about a connection before the driver has been told.
func (d *driver) with(p peer.ID, f func(*table)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var open []conn
	for _, c := range d.network.ConnsToPeer(p) {
		open = append(open, conn{id: c.ID(), outbound: c.Stat().Direction == network.DirOutbound, relayed: isRelayed(c)})
	}
	d.table.update(p, open)
	f(d.table)
}

func isRelayed(c network.Conn) bool {
	_, err := c.RemoteMultiaddr().ValueForProtocol(multiaddr.P_CIRCUIT)
	return err == nil
}

// Own declares that h has no other use than p2pnode, so that any of its connections may be closed.
func Own(h host.Host) {
	d := driverOf(h)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.table.owned = true
}

// Held returns the reasons for which claims hold p.
func Held(h host.Host, p peer.ID) Reason {
	d := driverOf(h)
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.table.held(p)
}

// Origin returns why c was opened, or no reason if it is closed. A hole-punched connection has the origin of the relayed one.
func Origin(h host.Host, c network.Conn) (why Reason) {
	driverOf(h).with(c.RemotePeer(), func(t *table) { why = t.origin(c.RemotePeer(), c.ID()) })
	return why
}

// Origins returns why the connections to p were opened.
func Origins(h host.Host, p peer.ID) (why Reason) {
	driverOf(h).with(p, func(t *table) { why = t.origins(p) })
	return why
}

// Opened reports whether p is connected, and only because this package has dialled it.
func Opened(h host.Host, p peer.ID) bool { return isOwn(Origins(h, p)) }

// Why returns the reasons for which p is held or, if there are none, those for which it was connected.
func Why(h host.Host, p peer.ID) Reason {
	if held := Held(h, p); held != 0 {
		return held
	}
	return Origins(h, p)
}
