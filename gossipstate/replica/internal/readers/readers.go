// Package readers bounds what a member spends on the non-members that read its published topics.
package readers

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	manet "github.com/multiformats/go-multiaddr/net"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Tag protects readers in the connection manager, whose limits are meant for members.
const Tag = "p2pnode/reader"

// All are guesses.
const (
	maxPerSubnet = 32  // readers in one public /24 or /48: fewer than the connections that a node allows one address
	maxStreams   = 16  // of one reader
	streamRate   = 20  // new streams per second of one reader
	minCost      = 512 // bytes that any frame or rumor counts as, which bounds their number and so their CPU time
	workShare    = 10  // readers get one part in this many of the event loop's time
)

// Pool holds the slots of readers and their shared budgets. It is safe for concurrent use.
type Pool struct {
	max         int
	connections connmgr.ConnManager

	rumors, syncs *rate.Limiter  // of bytes
	work          chan time.Time // holds the time at which the next request may run, unless one is running

	mu    sync.Mutex
	slots map[peer.ID]*Slot
}

// Slot is the place of one reader. It is immutable.
type Slot struct {
	Conn    network.Conn
	Syncs   bool // it has opened the feed stream, and is not only a subscriber
	subnet  netip.Prefix
	streams *rate.Limiter
}

// New returns a pool for at most limit readers. Rumors and syncs each get half of bytesPerSecond.
func New(limit, bytesPerSecond int, connections connmgr.ConnManager) *Pool {
	half := func() *rate.Limiter {
		return rate.NewLimiter(rate.Limit(bytesPerSecond/2), max(bytesPerSecond/2, wire.MaxFrame))
	}
	p := &Pool{
		max: limit, connections: connections, rumors: half(), syncs: half(),
		work: make(chan time.Time, 1), slots: map[peer.ID]*Slot{},
	}
	p.work <- time.Time{}
	return p
}

// subnetOf returns the subnet of a public address, and otherwise the zero value.
func subnetOf(c network.Conn) netip.Prefix {
	raw, err := manet.ToIP(c.RemoteMultiaddr())
	if err != nil || !manet.IsPublicAddr(c.RemoteMultiaddr()) {
		return netip.Prefix{}
	}
	ip, _ := netip.AddrFromSlice(raw)
	if ip = ip.Unmap(); ip.Is4() {
		return netip.PrefixFrom(ip, 24).Masked()
	}
	return netip.PrefixFrom(ip, 48).Masked()
}

// Add gives the peer on c a slot if there is room. A peer has one slot, which moves to c.
func (p *Pool) Add(c network.Conn, syncs bool) (former *Slot, ok bool) {
	slot := &Slot{Conn: c, Syncs: syncs, subnet: subnetOf(c), streams: rate.NewLimiter(streamRate, 2*streamRate)}
	if len(c.GetStreams()) > maxStreams {
		return nil, false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if former = p.slots[c.RemotePeer()]; former != nil && former.Conn == c {
		slot.Syncs, slot.streams = syncs || former.Syncs, former.streams
	} else if !p.hasRoom(slot, former) {
		return nil, false
	}
	p.slots[c.RemotePeer()] = slot
	p.connections.Protect(c.RemotePeer(), Tag)
	return former, true
}

func (p *Pool) hasRoom(slot, replaced *Slot) bool {
	all, near := 0, 0
	for _, other := range p.slots {
		if other == replaced {
			continue
		}
		if all++; slot.subnet.IsValid() && other.subnet == slot.subnet {
			near++
		}
	}
	return all < p.max && near < maxPerSubnet
}

// Remove frees the slots that match, and returns their connections.
func (p *Pool) Remove(match func(*Slot) bool) (removed []network.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, slot := range p.slots {
		if match(slot) {
			delete(p.slots, id)
			p.connections.Unprotect(id, Tag)
			removed = append(removed, slot.Conn)
		}
	}
	return removed
}

// Slot returns the slot of a peer, or nil.
func (p *Pool) Slot(id peer.ID) *Slot {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.slots[id]
}

// Len returns the number of readers.
func (p *Pool) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.slots)
}

// AllowStream reports whether a new stream is within the limits of a reader. It allows those of any other peer.
func (p *Pool) AllowStream(id peer.ID) bool {
	slot := p.Slot(id)
	return slot == nil || (slot.streams.Allow() && len(slot.Conn.GetStreams()) <= maxStreams)
}

// AllowRumor reports whether a rumor may be sent to one reader now.
func (p *Pool) AllowRumor(bytes int) bool { return p.rumors.AllowN(time.Now(), max(bytes, minCost)) }

// AwaitFrame blocks until the budget covers a frame of a feed stream, in either direction.
func (p *Pool) AwaitFrame(ctx context.Context, bytes int) error {
	return p.syncs.WaitN(ctx, max(bytes, minCost))
}

// Work runs one request at a time. f returns for how long it has occupied the event loop, which delays later requests.
func (p *Pool) Work(ctx context.Context, f func() time.Duration) error {
	var next time.Time
	select {
	case next = <-p.work:
		defer func() { p.work <- next }()
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-time.After(time.Until(next)):
		next = time.Now().Add(workShare * f())
	case <-ctx.Done():
	}
	return ctx.Err()
}
