// This file holds what a node has seen of its group's log, so that it can refuse a log that goes back, and the notice in which it tells
// the other nodes.

package group

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// noticeKey is the key under which a node publishes its notice, if one of the flags is set.
const noticeKey = Key + "/notice"

// notice is what a client publishes about its group.
type notice struct {
	Group      ID
	Leased     bool // it has had a lease from the group
	RolledBack bool // it has seen the group's log go back
}

// Watermark is how far the log of a group is known to have come.
type Watermark struct {
	Group ID
	Index uint64 // as the state machine sees it; it must also rise from a group to its successor
	Last  uint64 // a second number that never falls within one group; its meaning is left to the Service
}

// history is a node's experience with the group that it has accepted. It is stored with the accepted group.
type history struct {
	Watermark
	Leased, RolledBack bool
}

// under returns the history that remains once p is accepted.
func (h history) under(p acceptedGroup) history {
	switch h.Group {
	case p.group:
		return h
	case p.predecessor:
		return history{Group: p.group, Index: h.Index}
	}
	return history{Group: p.group}
}

// notice returns the encoded notice, or nil if there is nothing to publish.
func (h history) notice() []byte {
	if !h.Leased && !h.RolledBack {
		return nil
	}
	return appendFixed(nil, notice{h.Group, h.Leased, h.RolledBack})
}

// Watermark returns the highest numbers that were passed to Advance. After a crash, those of the last five election timeouts may be missing.
func (g *Group) Watermark() Watermark {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.history.Watermark
}

// Advance raises the watermark to m, if m is of the accepted group.
func (g *Group) Advance(m Watermark) {
	g.updateHistory(m.Group, func(h *history) { h.Index, h.Last = max(h.Index, m.Index), max(h.Last, m.Last) })
}

// NoteLease records that a group has granted or renewed a lease of this node.
func (g *Group) NoteLease(group ID) {
	g.updateHistory(group, func(h *history) { h.Leased = true })
	g.leased.raise()
}

// NoteRollback records that a group has answered with numbers below the watermark. This node's calls then fail with ErrRolledBack
// until the group has a successor. So do those of all nodes once rollbackConfirmed holds.
func (g *Group) NoteRollback(group ID) {
	g.updateHistory(group, func(h *history) { h.RolledBack, g.known.fault = true, ErrRolledBack })
}

func (g *Group) updateHistory(group ID, update func(*history)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	was := g.history
	if group != was.Group || group == (ID{}) {
		return
	}
	if update(&g.history); g.history.Leased != was.Leased || g.history.RolledBack != was.RolledBack {
		g.wake.raise()
	}
}

// saveHistory stores the history if its flags have changed or, with all set, if anything has.
func (s *supervisor) saveHistory(all bool) {
	s.mu.Lock()
	h := s.history
	s.mu.Unlock()
	if was := s.accepted.history; h.Leased != was.Leased || h.RolledBack != was.RolledBack || all && h != was {
		s.accepted.history = h
		s.writeAccepted()
	}
}

// rollbackReporters returns the clients that have published that the log of the accepted group went back.
func (s *supervisor) rollbackReporters() (reporters []peer.ID) {
	s.mu.Lock()
	notices := s.notices
	s.mu.Unlock()
	for p, n := range notices {
		if n.RolledBack && n.Group == s.accepted.group && s.isClient(p) {
			reporters = append(reporters, p)
		}
	}
	return reporters
}

// rollbackConfirmed reports whether a voter or two clients have seen the log go back. The fault of a single report may lie with its
// client, so it stops only that one.
func (s *supervisor) rollbackConfirmed() bool {
	reporters := s.rollbackReporters()
	return len(reporters) > 1 || slices.ContainsFunc(reporters, s.accepted.votes)
}
