// Package readers bounds what a member spends on the non-members that read its published topics.
package readers

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	manet "github.com/multiformats/go-multiaddr/net"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Holder keeps the peers that have a slot from being trimmed by the connection manager, whose limits are meant for nodes.
// *conns.Claim implements it.
type Holder interface {
	Hold(peer.ID)
	Release(peer.ID)
}

// All are guesses.
const (
	maxPerSubnet = 32  // readers in one public /24 or /48: fewer than the connections that a node allows one address
	maxCircuits  = 32  // of readers through a relay to one member: half of the 64 that libp2p accepts from one relay
	maxStreams   = 16  // of one reader
	streamRate   = 20  // new streams per second of one reader
	minCost      = 512 // bytes that any frame of a reader's stream counts as, which bounds their number and so their CPU time
	workShare    = 10  // readers get one part in this many of the event loop's time
)

// Pool holds the slots of readers and their shared budgets. It is safe for concurrent use.
type Pool struct {
	max    int
	holder Holder

	rumors, total *rate.Limiter       // of bytes
	bulk          *semaphore.Weighted // of bytes: see Bulk
	work          chan time.Time      // holds the time at which the next request may run, unless one is running

	mu    sync.Mutex
	slots map[peer.ID][]*Slot // never empty
	taken int

	circuits  map[*circuit]struct{}
	reachedAt map[*Limit]time.Time // when each limit last refused a reader
}

// Slot is the place of one connection of a reader, which may have several: each may lead to a process of its own. It is
// immutable.
type Slot struct {
	Conn    network.Conn
	Syncs   bool // it has opened the feed stream, and is not only a subscriber
	subnet  netip.Prefix
	streams *rate.Limiter
}

// New returns a pool for at most limit readers. Rumors may use seven eighths of bytesPerSecond, and syncs get what they leave.
func New(limit, bytesPerSecond int, holder Holder) *Pool {
	limiter := func(perSecond int) *rate.Limiter {
		return rate.NewLimiter(rate.Limit(perSecond), max(perSecond, wire.MaxFrame))
	}
	p := &Pool{
		max: limit, holder: holder, rumors: limiter(bytesPerSecond / 8 * 7), total: limiter(bytesPerSecond),
		bulk: semaphore.NewWeighted(bulkBytes), work: make(chan time.Time, 1), slots: map[peer.ID][]*Slot{},
		circuits: map[*circuit]struct{}{}, reachedAt: map[*Limit]time.Time{},
	}
	p.work <- time.Time{}
	return p
}

// Max returns the number of slots.
func (p *Pool) Max() int { return p.max }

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

// Add gives c a slot if it has none and there is room. It reports whether the slot is new, or which limit refuses c.
func (p *Pool) Add(c network.Conn, syncs bool) (isNew bool, refusal *Limit) {
	slot := &Slot{Conn: c, Syncs: syncs, subnet: subnetOf(c), streams: rate.NewLimiter(streamRate, 2*streamRate)}
	if len(c.GetStreams()) > maxStreams {
		return false, LimitStreams
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	id := c.RemotePeer()
	for i, former := range p.slots[id] {
		if former.Conn == c {
			slot.Syncs, slot.streams = syncs || former.Syncs, former.streams
			p.slots[id][i] = slot
			return false, nil
		}
	}
	if refusal := p.limitOn(slot); refusal != nil {
		return false, refusal
	}
	p.slots[id], p.taken = append(p.slots[id], slot), p.taken+1
	p.holder.Hold(id)
	return true, nil
}

// limitOn returns the limit that leaves no room for slot, or nil.
func (p *Pool) limitOn(slot *Slot) *Limit {
	if p.taken >= p.max {
		return LimitReaders
	}
	near := 0
	for _, slots := range p.slots {
		for _, other := range slots {
			if slot.subnet.IsValid() && other.subnet == slot.subnet {
				near++
			}
		}
	}
	if near >= maxPerSubnet {
		return LimitSubnet
	}
	return nil
}

// Remove frees the slots that match, and returns their connections.
func (p *Pool) Remove(match func(*Slot) bool) (removed []network.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, slots := range p.slots {
		p.slots[id] = slices.DeleteFunc(slots, func(slot *Slot) bool {
			matches := match(slot)
			if matches {
				removed = append(removed, slot.Conn)
			}
			return matches
		})
		if len(p.slots[id]) == 0 {
			delete(p.slots, id)
			p.holder.Release(id)
		}
	}
	p.taken -= len(removed)
	return removed
}

// Has reports whether any connection of a peer has a slot.
func (p *Pool) Has(id peer.ID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.slots[id] != nil
}

// Slot returns the slot of a connection, or nil.
func (p *Pool) Slot(c network.Conn) *Slot {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, slot := range p.slots[c.RemotePeer()] {
		if slot.Conn == c {
			return slot
		}
	}
	return nil
}

// Len returns the number of slots in use.
func (p *Pool) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.taken
}

// AllowStream reports whether a new stream on c is within the limits of a reader. It allows any if c has no slot.
func (p *Pool) AllowStream(c network.Conn) bool {
	slot := p.Slot(c)
	return slot == nil || (slot.streams.Allow() && len(c.GetStreams()) <= maxStreams)
}

// AllowRumor reports whether a rumor may be sent to one reader now. Waiting syncs never delay it.
func (p *Pool) AllowRumor(bytes int) bool {
	now := time.Now()
	if !p.rumors.AllowN(now, bytes) {
		return false
	}
	p.total.ReserveN(now, bytes)
	return true
}

// AwaitFrame blocks until the budget covers a frame of a feed stream, in either direction.
func (p *Pool) AwaitFrame(ctx context.Context, bytes int) error {
	return p.total.WaitN(ctx, max(bytes, minCost))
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
