// This file chooses neighbours: each node opens some beat streams, accepts some more, and drops those it does not need.

package policy

import (
	"cmp"
	"math/rand/v2"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// NeighboursWanted is the default number of beat streams up to which a node opens more.
	NeighboursWanted = 4
	// NeighboursMax is the number up to which it accepts more. It scales with the number wanted.
	NeighboursMax = 8

	// BeatRetry is the delay before a peer is asked for a beat stream again. It doubles up to BeatRetryMax while the peer refuses,
	// unless this node has no neighbour. Jitter stretches each delay by up to 100%. An attempt costs about 1 KB.
	BeatRetry    = 3 * time.Second
	BeatRetryMax = time.Minute
	// aloneSpeedup divides that delay just after this node has lost its last neighbour. If it has changed networks, a peer may refuse
	// the new stream because its own, on the dead connection, is not late yet. The next attempt must come after that stream is late,
	// and before the peer declares this node dead: by default, between 1.05 s and 5.5 s after the last beat.
	aloneSpeedup = 2

	// BeatTimeout is the deadline for one frame on a beat stream: three of the longest beat intervals.
	BeatTimeout = 30 * time.Second
	// FrameRate is how many frames per second a beat stream may carry: twice the highest beat rate.
	FrameRate = 10
	// FrameBurst covers the frames that queue up while the receiver is suspended for up to BeatTimeout.
	FrameBurst = 300
)

// BeatStream is the state of a running beat stream.
type BeatStream struct {
	Outbound bool          // this node opened it
	Started  time.Time     // when it was admitted
	Heard    time.Time     // when the last frame arrived
	Interval time.Duration // the neighbour's signed beat interval
	Greeted  bool          // the neighbour's hello has arrived
	Agrees   bool          // none of the neighbour's last fingerprints differed from this node's
	Confirms bool          // they matched on every topic of this node, except those that partners cover
	returned bool          // the neighbour came back to its reserved slot, so it has no alternative
}

// Late reports whether a beat is overdue.
func (b *BeatStream) Late(now time.Time) bool { return now.Sub(b.Heard) >= b.Interval*3/2 }

// StartBeats makes b the beat stream of p and initializes it. interval is assumed until the neighbour announces its own.
func (p *Peer) StartBeats(b *BeatStream, outbound bool, interval time.Duration, now time.Time) {
	*b = BeatStream{Outbound: outbound, Started: now, Heard: now, Interval: interval, returned: p.hasReservation(now)}
	p.Stream = b
}

// Compared records how the neighbour's fingerprints compared with this node's; see the fields of BeatStream.
func (p *Peer) Compared(agrees, confirms bool) {
	p.Stream.Agrees, p.Stream.Confirms = agrees, confirms
	if agrees {
		p.SyncBackoff = 0 // the next difference is a new one
	}
}

// BeatsLost records that the beat stream of p ended although this node did not drop it.
func (p *Peer) BeatsLost(now time.Time) { p.lostAt = now }

// hasReservation reports whether a slot is reserved for p; see liveness.GuestReturn.
func (p *Peer) hasReservation(now time.Time) bool { return p.Stream == nil && now.Before(p.reserved) }

// Neighbours decides which beat streams to open, accept and drop. Make one with NewNeighbours.
type Neighbours struct {
	self    wire.ID
	wanted  int
	rng     *rand.Rand
	opening int
	lostAt  time.Time // when a stream with a neighbour last ended
	surplus liveness.Surplus
}

// NewNeighbours returns the policy of the node self, which wants the given number of neighbours.
func NewNeighbours(self wire.ID, wanted int, rng *rand.Rand) *Neighbours {
	return &Neighbours{self: self, wanted: wanted, rng: rng}
}

// Open returns the peers to open a beat stream to now. The caller must call Opened for each when the attempt ends.
//
// The stream of a dead neighbour stays until its connection ends, in case the neighbour returns. But it does not count: refutations
// travel only between neighbours, and a mass failure leaves some nodes without any.
func (n *Neighbours) Open(v View) []*Peer {
	var peers []*Peer
	for have := v.Peers.Neighbours(v.isLiving); n.opening+have < n.wanted; n.opening++ {
		p := n.Candidate(v)
		if p == nil {
			break
		}
		if have == 0 {
			p.beatsBackoff = 0
		}
		n.backOff(p, v.Now)
		if have == 0 && v.Now.Before(n.lostAt.Add(BeatRetry)) {
			p.BeatsAt = v.Now.Add(p.BeatsAt.Sub(v.Now) / aloneSpeedup)
		}
		peers = append(peers, p)
	}
	return peers
}

// Bridge returns one of the unheard peers, to open a beat stream to although this node has enough neighbours, or nil.
// The caller must call Opened when the attempt ends.
func (n *Neighbours) Bridge(v View, unheard func(wire.ID) bool) *Peer {
	if n.opening > 0 {
		return nil
	}
	p := v.Peers.Random(n.rng, func(p *Peer) bool { return p.mayOpenBeats(v.Now) && unheard(p.Owner) })
	if p != nil {
		n.opening++
		n.backOff(p, v.Now)
	}
	return p
}

func (p *Peer) mayOpenBeats(now time.Time) bool {
	return p.TakesBeats && p.Stream == nil && !now.Before(p.BeatsAt)
}

// backOff delays the next attempt to open a beat stream to p.
func (n *Neighbours) backOff(p *Peer, now time.Time) {
	p.beatsBackoff = min(max(2*p.beatsBackoff, BeatRetry), BeatRetryMax)
	p.BeatsAt = now.Add(p.beatsBackoff + time.Duration(n.rng.Int64N(int64(p.beatsBackoff))))
}

// Opened records that an attempt from Open or Bridge has ended, successfully or not.
func (n *Neighbours) Opened() { n.opening-- }

// Candidate returns a random peer that may be asked for a beat stream now, or nil. Peers that just ended one come last.
//
// Neighbours must not be chosen by distance, or a whole site could fail without a witness. A shortcut is therefore a candidate only
// if there are too few other peers.
func (n *Neighbours) Candidate(v View) *Peer {
	others := 0
	for _, p := range v.Peers {
		if p.TakesBeats && !p.Shortcut && v.isLiving(p) {
			others++
		}
	}
	lacksStreams := v.Peers.Neighbours(nil) < n.wanted
	eligible := func(p *Peer) bool {
		return p.mayOpenBeats(v.Now) && (!p.Shortcut || others < n.wanted) && (v.isLiving(p) || lacksStreams)
	}
	if p := v.Peers.Random(n.rng, func(p *Peer) bool { return eligible(p) && v.Now.Sub(p.lostAt) >= liveness.GuestReturn }); p != nil {
		return p
	}
	return v.Peers.Random(n.rng, eligible)
}

// Admits reports whether a new stream with p should become its beat stream, replacing any current one. If both sides opened a
// stream, the one of the smaller owner stays. A late stream is always replaced, because it may belong to a process that has ended.
func (n *Neighbours) Admits(v View, p *Peer, outbound bool) bool {
	if old := p.Stream; old != nil {
		outboundStays := n.self.Compare(p.Owner) < 0
		return old.Outbound == outbound || old.Outbound != outboundStays || old.Late(v.Now)
	}
	return outbound || p.hasReservation(v.Now) || n.hasSlot(v, p)
}

// hasSlot reports whether there is room for an inbound stream of p. New owners may take half of the slots.
func (n *Neighbours) hasSlot(v View, p *Peer) bool {
	slots, taken := n.wanted*NeighboursMax/NeighboursWanted, 0
	for _, other := range v.Peers {
		if (other.Stream != nil || other.hasReservation(v.Now)) && v.isLiving(other) {
			taken++
		}
	}
	isNew := func(p *Peer) bool { return !v.Established(p.Owner) }
	return taken < slots && (!isNew(p) || v.Peers.Neighbours(isNew) < slots/2)
}

// Excess returns a neighbour to drop now, or nil. The caller must close its stream and call Ended. Only established, punctual
// neighbours count towards the excess: otherwise new owners could displace all others. A late neighbour is never dropped, so that
// it stays monitored.
func (n *Neighbours) Excess(v View) *Peer {
	count := v.Peers.Neighbours(nil)
	if count > n.wanted {
		count = v.Peers.Neighbours(func(p *Peer) bool { return v.Established(p.Owner) && !p.Stream.Late(v.Now) })
	}
	if !n.surplus.Due(count-n.wanted, v.Now, n.rng) {
		return nil
	}
	p := v.Peers.Random(n.rng, func(p *Peer) bool { return n.droppable(v, p) })
	if p != nil && !p.Stream.Outbound {
		p.reserved = v.Now.Add(liveness.GuestReturn)
	}
	return p
}

// droppable reports whether p has a beat stream that may be dropped; see liveness.GuestStay.
func (n *Neighbours) droppable(v View, p *Peer) bool {
	b := p.Stream
	if b == nil || !b.Greeted || b.Late(v.Now) {
		return false
	}
	older := func(other *Peer) bool {
		return !other.Stream.Outbound && cmp.Or(other.Stream.Started.Compare(b.Started), other.Owner.Compare(p.Owner)) < 0
	}
	return b.Outbound || !b.returned && v.Now.Sub(b.Started) >= liveness.GuestStay && v.Peers.Neighbours(older) >= n.wanted
}

// Ended records the end of p's beat stream. Unless the stream was refused, it resets the backoff of all peers: those that refused
// earlier may have lost the same neighbour.
func (n *Neighbours) Ended(v View, p *Peer) {
	refused := p.Stream == nil || !p.Stream.Greeted
	p.Stream = nil
	if refused {
		return
	}
	n.lostAt = v.Now
	for _, other := range v.Peers {
		if other.beatsBackoff > BeatRetry && other.BeatsAt.Sub(v.Now) > BeatRetry {
			other.BeatsAt = v.Now.Add(time.Duration(n.rng.Int64N(int64(BeatRetry))))
		}
		other.beatsBackoff = 0
	}
}
