// Package news spreads the changes on the topic members, so that each node receives each of them about once.
//
// Trees cannot do that, because they connect only known members, and are computed from this very topic. So a node announces each change
// of its copy to its peers, in rounds, and a peer requests what it lacks from the first node that has announced it. An urgent change,
// such as an accusation, is sent to the neighbours without that round trip.
//
// A request is answered with the owner's signed messages while those are kept, because only they can be passed on to gossipsub peers.
// Otherwise the answer comes from the state. Syncs repair whatever is lost.
//
// A peer is not trusted. It gets one answer for each announcement that it was sent, its own announcements are bounded and kept apart
// from those of other peers, and a false one delays a change by at most one timeout.
//
// The package has no clock, lock or goroutine.
package news

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/tree"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// All are guesses.
const (
	roundGap     = 150 * time.Millisecond // between two rounds of announcements to a neighbour, on a node that has CPU time
	busyRoundGap = 500 * time.Millisecond // replaces it while many changes flow, because each frame wakes both nodes
	maxRoundGap  = 2 * time.Second
	listDelay    = 300 * time.Millisecond // how long a leisurely change waits for company
	othersDelay  = 3 * time.Second        // of announcements to the peers that are not neighbours, and so have sources of their own
	answerWait   = time.Second            // after which a request is sent to the other peers that have announced the change
	lagFactor    = 4                      // both waits grow by this many times the node's scheduling lag
	// othersLagFactor replaces lagFactor for othersDelay. A starved bootstrap peer would otherwise be the first source of all its peers.
	othersLagFactor = 128
	writeRetry      = 20 * time.Millisecond // for a stream that takes no frame

	// While flowChanges changes come within flowsFor, the copies of two nodes are expected to differ.
	flowChanges = 8
	flowsFor    = 2 * time.Second
)

// Urgency is how soon the neighbours must get a change.
type Urgency uint8

// The urgencies, from the lowest.
const (
	Leisurely Urgency = iota // it is announced after listDelay, or with an earlier round
	Prompt                   // it is announced with the next round
	Urgent                   // it is sent at once
)

// Node is what a Spreader needs to know of its node.
type Node struct {
	// Peers returns the peers that take news: those that get it first, and the others.
	Peers func() (neighbours, others []wire.ID)
	// Writable reports whether a frame for peer would be taken now.
	Writable func(peer wire.ID) bool
	// Held returns the version of the copy of owner, and whether there is one.
	Held func(owner wire.ID) (wire.Version, bool)
	// Delta is tree.Delta on the node's state.
	Delta func(owner wire.ID, after wire.Version) (wire.Update, bool)
	// Lag returns for how long the node's work waits for a processor.
	Lag func(now time.Time) time.Duration
}

// Spreader is the state of one node.
type Spreader struct {
	node     Node
	owners   map[wire.ShortID]wire.ID
	links    map[wire.ID]*link
	awaited  map[wire.ShortID]time.Time // the owners that were requested, and until when the answer may take
	answers  answerTimes
	messages messages
	changed  [flowChanges]time.Time // the latest changes, newest first
	next     time.Time              // when Frames has work; zero if it has none
}

// New returns a Spreader without peers.
func New(node Node) *Spreader {
	return &Spreader{
		node: node, owners: map[wire.ShortID]wire.ID{}, links: map[wire.ID]*link{}, awaited: map[wire.ShortID]time.Time{},
		messages: messages{byOwner: map[wire.ID][]message{}},
	}
}

// Know records that the node holds a copy of owner, however it has got it.
func (s *Spreader) Know(owner wire.ID) { s.owners[owner.Short()] = owner }

func (s *Spreader) held(owner wire.ShortID) wire.Version {
	version, _ := s.node.Held(s.owners[owner])
	return version
}

// Change describes a change of the node's copy of an owner.
type Change struct {
	Owner   wire.ID
	After   wire.Version // the version before it, or 0 if a peer needs the whole copy
	From    wire.ID      // the peer that has sent it; may be zero
	Urgency Urgency
	// FromProven is whether From is more than one of the identities that anyone can create. Only then does its delay count for Lag.
	FromProven bool
}

// Changed schedules the announcing or sending of a change.
func (s *Spreader) Changed(c Change, now time.Time) {
	s.Know(c.Owner)
	copy(s.changed[1:], s.changed[:])
	s.changed[0] = now
	owner, version := c.Owner.Short(), s.held(c.Owner.Short())
	schedule := func(peer wire.ID, urgent bool, due time.Time) {
		l := s.link(peer)
		if l.offers[owner].version >= version || peer == c.From || peer == c.Owner {
			return
		}
		l.add(c.Owner, c.After, urgent)
		s.wake(l, due)
	}
	neighbours, others := s.node.Peers()
	for _, peer := range neighbours {
		schedule(peer, c.Urgency == Urgent, s.roundFor(s.link(peer), c.Urgency, now))
	}
	for _, peer := range others {
		schedule(peer, false, now.Add(othersDelay+othersLagFactor*s.Lag(now)))
	}
	if l := s.links[c.From]; l != nil && l.offers[owner].asked { // that was its answer, so it may be asked for a later version
		if c.FromProven {
			s.answers.add(now.Sub(l.offers[owner].askedAt), now)
		}
		l.offers[owner] = offer{version: l.offers[owner].version}
	}
	delete(s.awaited, owner)
	s.request(owner, false, now)
}

// Lag returns how long work waits for a processor, on this node or its peers. A node that mostly sleeps is woken on time even on a
// starved machine, but the answers of its peers are late.
func (s *Spreader) Lag(now time.Time) time.Duration {
	return max(s.node.Lag(now), s.answers.lag(now))
}

// roundFor returns when a neighbour should get its next frame, for a change of the given urgency.
func (s *Spreader) roundFor(l *link, u Urgency, now time.Time) time.Time {
	gap := roundGap
	if s.Flows(now) {
		gap = busyRoundGap
	}
	gap = min(gap+lagFactor*s.Lag(now), maxRoundGap)
	switch u {
	case Urgent:
		return now
	case Leisurely:
		return now.Add(max(gap, listDelay))
	}
	return l.round.Add(gap)
}

// Keep stores the signed message with the update u, which the node has applied.
func (s *Spreader) Keep(signed *wire.PushMessage, u *wire.Update, now time.Time) {
	s.messages.add(signed, u, now)
}

// Receive processes the announcements and requests of a frame.
func (s *Spreader) Receive(peer wire.ID, f *wire.PushFrame, now time.Time) {
	l := s.link(peer)
	for _, have := range f.Haves {
		if have.Version <= s.held(have.Owner) {
			s.PeerHas(peer, have)
		} else if l.noteOffer(have) && s.awaited[have.Owner].IsZero() {
			s.ask(l, have.Owner, now)
		}
	}
	for _, request := range f.Grafts {
		if l.noteRequest(request, s.owners[request.Owner]) {
			s.wake(l, now)
		}
	}
}

// PeerHas records that peer needs no announcement of a version.
func (s *Spreader) PeerHas(peer wire.ID, have wire.PushVersion) {
	if l := s.links[peer]; l != nil && have.Version >= s.held(have.Owner) {
		delete(l.pending, s.owners[have.Owner])
	}
}

// Gap requests a change from peer at once, whose urgent message has not continued the node's copy.
func (s *Spreader) Gap(peer wire.ID, have wire.PushVersion, now time.Time) {
	if l := s.link(peer); l.noteOffer(have) {
		s.ask(l, have.Owner, now)
	}
}

// request drops the offers of owner that are obsolete or have failed, and asks the first peer that has another one, or all of them.
func (s *Spreader) request(owner wire.ShortID, hasTimedOut bool, now time.Time) {
	held := s.held(owner)
	for _, peer := range s.peers() {
		l := s.links[peer]
		switch o, offers := l.offers[owner]; {
		case !offers:
		case o.version <= held, o.asked && hasTimedOut:
			delete(l.offers, owner)
		case o.asked:
			s.await(owner, now)
		case hasTimedOut || s.awaited[owner].IsZero():
			s.ask(l, owner, now)
		}
	}
}

func (s *Spreader) ask(l *link, owner wire.ShortID, now time.Time) {
	l.offers[owner] = offer{version: l.offers[owner].version, asked: true, askedAt: now}
	l.asks[owner] = struct{}{}
	s.wake(l, now)
	s.await(owner, now)
}

func (s *Spreader) await(owner wire.ShortID, now time.Time) {
	s.awaited[owner] = now.Add(answerWait + 2*lagFactor*s.Lag(now))
	s.next = earliest(s.next, s.awaited[owner])
}

func (s *Spreader) link(peer wire.ID) *link {
	if s.links[peer] == nil {
		s.links[peer] = newLink()
	}
	return s.links[peer]
}

func (s *Spreader) peers() []wire.ID { return slices.SortedFunc(maps.Keys(s.links), wire.ID.Compare) }

func (s *Spreader) wake(l *link, at time.Time) {
	l.due, s.next = earliest(l.due, at), earliest(s.next, at)
}

// earliest takes the zero time for never.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// Next returns when Frames must be called again, or the zero time if only another call can cause work.
func (s *Spreader) Next() time.Time { return s.next }

// Frames returns the frames to send now, at most one for each peer. It is cheap if nothing is due.
func (s *Spreader) Frames(now time.Time) (frames []tree.Frame) {
	if s.next.IsZero() || now.Before(s.next) {
		return nil
	}
	for _, owner := range slices.Sorted(maps.Keys(s.awaited)) {
		if !now.Before(s.awaited[owner]) {
			delete(s.awaited, owner)
			s.request(owner, true, now)
		}
	}
	s.next = time.Time{}
	for _, until := range s.awaited {
		s.next = earliest(s.next, until)
	}
	for _, peer := range s.peers() {
		switch l := s.links[peer]; {
		case l.due.IsZero() || now.Before(l.due):
		case !s.node.Writable(peer):
			l.due = now.Add(writeRetry)
		default:
			if f := s.frame(l, now); len(f.Messages)+len(f.Updates)+len(f.Haves)+len(f.Grafts) > 0 {
				frames = append(frames, tree.Frame{To: peer, PushFrame: f})
			}
		}
		s.next = earliest(s.next, s.links[peer].due)
	}
	return frames
}

// Flows reports whether many changes are on their way, so that the fingerprints of two nodes are expected to differ.
func (s *Spreader) Flows(now time.Time) bool {
	return now.Sub(s.changed[flowChanges-1]) < flowsFor+2*lagFactor*s.Lag(now)
}

// Lost forgets a peer whose stream has ended.
func (s *Spreader) Lost(peer wire.ID) { delete(s.links, peer) }

// Maintain frees what is no longer needed. Call it about once a second.
func (s *Spreader) Maintain(owners int, now time.Time) {
	s.messages.expire(now)
	maps.DeleteFunc(s.links, func(_ wire.ID, l *link) bool { return l.isIdle(now) })
	if len(s.owners) > 2*owners {
		maps.DeleteFunc(s.owners, func(_ wire.ShortID, owner wire.ID) bool {
			_, held := s.node.Held(owner)
			return !held
		})
	}
}
