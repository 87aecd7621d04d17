// This file holds the state of one peer, and fills its frames.

package news

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// frameBytes is the size after which a frame takes no further change. Guess.
	frameBytes = 32 << 10
	// linkMemory is how long after its last frame a peer may still request what was announced. Guess.
	linkMemory = 30 * time.Second
)

type link struct {
	// What this node sends.
	pending   map[wire.ID]change       // not announced yet
	announced map[wire.ID]struct{}     // the peer may request each of these once
	requested map[wire.ID]wire.Version // by the peer, with the version that it holds

	// What it gets.
	offers map[wire.ShortID]offer    // the peer's announcements of versions that this node lacks
	asks   map[wire.ShortID]struct{} // requests that have not left yet

	due   time.Time // of the next frame; zero if there is nothing to send
	round time.Time // of the latest frame
}

// change is one or several changes of an owner.
type change struct {
	after  wire.Version
	urgent bool
}

type offer struct {
	version wire.Version
	asked   bool
	askedAt time.Time
}

func newLink() *link {
	return &link{
		pending: map[wire.ID]change{}, announced: map[wire.ID]struct{}{}, requested: map[wire.ID]wire.Version{},
		offers: map[wire.ShortID]offer{}, asks: map[wire.ShortID]struct{}{},
	}
}

func (l *link) isIdle(now time.Time) bool {
	return l.due.IsZero() && len(l.offers) == 0 && now.Sub(l.round) > linkMemory
}

func (l *link) add(owner wire.ID, after wire.Version, urgent bool) {
	if earlier, merges := l.pending[owner]; merges {
		after, urgent = min(after, earlier.after), urgent || earlier.urgent
	}
	l.pending[owner] = change{after, urgent}
}

// noteOffer records an announcement, and reports whether it is new and there is room for it.
func (l *link) noteOffer(have wire.PushVersion) bool {
	earlier, known := l.offers[have.Owner]
	switch {
	case !known && len(l.offers)+len(l.asks) >= 2*wire.MaxFrameItems:
		return false
	case known && earlier.asked: // see Spreader.Changed
		l.offers[have.Owner] = offer{version: max(earlier.version, have.Version), asked: true, askedAt: earlier.askedAt}
		return false
	}
	l.offers[have.Owner] = offer{version: max(earlier.version, have.Version)}
	return true
}

// noteRequest records a request for owner, and reports whether the peer may make it.
func (l *link) noteRequest(request wire.PushVersion, owner wire.ID) bool {
	_, allowed := l.announced[owner]
	if allowed {
		delete(l.announced, owner)
		l.requested[owner] = request.Version
	}
	return allowed
}

// frame takes as much as fits into one frame from l.
func (s *Spreader) frame(l *link, now time.Time) wire.PushFrame {
	b := builder{PushFrame: wire.PushFrame{Topic: wire.Members}}
	for _, owner := range slices.Sorted(maps.Keys(l.asks)) {
		if len(b.Grafts) < wire.MaxFrameItems {
			b.Grafts = append(b.Grafts, wire.PushVersion{Owner: owner, Version: s.held(owner)})
			delete(l.asks, owner)
		}
	}
	for _, owner := range slices.SortedFunc(maps.Keys(l.requested), wire.ID.Compare) {
		if !s.send(&b, owner, l.requested[owner]) {
			break
		}
		delete(l.requested, owner)
		delete(l.pending, owner)
	}
	for _, owner := range slices.SortedFunc(maps.Keys(l.pending), wire.ID.Compare) {
		version, held := s.node.Held(owner)
		switch c := l.pending[owner]; {
		case !held:
		case c.urgent && s.send(&b, owner, c.after):
		case c.urgent, len(b.Haves) == wire.MaxFrameItems:
			continue
		default:
			b.Haves = append(b.Haves, wire.PushVersion{Owner: owner.Short(), Version: version})
		}
		delete(l.pending, owner)
		l.announced[owner] = struct{}{}
	}
	if l.round, l.due = now, (time.Time{}); len(l.asks)+len(l.requested)+len(l.pending) > 0 {
		l.due = now.Add(time.Millisecond)
	}
	return b.PushFrame
}

// builder is a frame that is being filled.
type builder struct {
	wire.PushFrame
	bytes, entries int
}

// reserve makes room for that many further messages or updates, and reports whether they fit. An empty frame takes any one change.
func (b *builder) reserve(count, bytes, entries int) bool {
	used := len(b.Messages) + len(b.Updates)
	if used > 0 && (used+count > wire.MaxFrameUpdates || b.bytes+bytes > frameBytes || b.entries+entries > wire.MaxEntries) {
		return false
	}
	b.bytes, b.entries = b.bytes+bytes, b.entries+entries
	return true
}

// send adds the changes of owner after a version to b, and reports whether there was room.
func (s *Spreader) send(b *builder, owner wire.ID, after wire.Version) bool {
	version, _ := s.node.Held(owner)
	if chain, bytes, entries := s.messages.covering(owner, after, version); len(chain) > 0 {
		fits := b.reserve(len(chain), bytes, entries)
		if fits {
			b.Messages = append(b.Messages, chain...)
		}
		return fits
	}
	u, changed := s.node.Delta(owner, after)
	if !changed {
		return true
	}
	fits := b.reserve(1, u.EntryBytes(), len(u.Entries))
	if fits {
		b.Updates = append(b.Updates, u)
	}
	return fits
}
