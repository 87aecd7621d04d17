package policy

// This file holds what a node signs about itself, and the rules for a duplicate identity.

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Self is the identity of one process: its generation, its beat chain, and whether it may still write.
type Self struct {
	ID         gossipstate.ID
	Generation gossipstate.Generation
	First      gossipstate.Generation // the generation of the first publication
	Status     wire.Status
	Chain      *liveness.Chain // nil before the first publication
	T0         time.Time       // when beat 0 of Chain was due
	Interval   time.Duration   // between beats; 0 before the first publication
	Published  bool            // the process has signed its first digest
	Moved      bool            // it has raised its generation above a digest of its identity that it did not sign
	Contested  bool            // it had to do so again at once, as when another process is running
	Conflict   bool            // another process uses the identity, so this one no longer writes

	movedAt     time.Time
	challenging bool // its generation is a challenge: see MoveAbove
}

// Writable reports whether the process may sign changes.
func (s *Self) Writable() bool { return s.Published && !s.Conflict }

// Beating reports whether the process sends beats: it may sign changes and is not leaving.
func (s *Self) Beating() bool { return s.Writable() && s.Status != wire.Leaving }

// MustRenew reports whether the process must sign a new beat chain: before the old one runs out, and after the wall clock was set,
// because neighbours learn of that only from the chain.
func (s *Self) MustRenew(now time.Time) bool {
	return s.Writable() && (s.Chain.Left(s.Beat(now)) <= liveness.ReanchorLeft || s.ClockSet(now))
}

// Publish marks the start of the process's writes. The caller then makes the first chain with RenewChain.
func (s *Self) Publish(interval time.Duration) {
	s.Interval, s.First, s.Published = interval, s.Generation, true
}

// RenewChain makes a new beat chain. Its first beat is due at once, because a neighbour starts monitoring with the first beat that
// it sees. Later beats are due at whole multiples of the interval by the wall clock, which shows wall at now. Nodes with the same
// interval and good clocks then wake up once to both send and receive.
func (s *Self) RenewChain(seed [16]byte, length uint32, now, wall time.Time) {
	s.Chain = liveness.NewChain(s.ID, s.Generation, seed, length)
	s.T0 = now.Add(-s.Interval)
	if s.Interval > 0 {
		s.T0 = s.T0.Add(-time.Duration(wall.UnixNano() % int64(s.Interval))) // Truncate would drop the monotonic reading
	}
}

// Beat returns the index of the newest beat that is due at now, or 0 if there is none.
func (s *Self) Beat(now time.Time) uint32 {
	if s.Chain == nil || now.Before(s.T0) {
		return 0
	}
	return uint32(min(int64(now.Sub(s.T0)/s.Interval), int64(s.Chain.Length())))
}

// ClockSet reports whether the wall clock has jumped since the chain began, because it was set or the machine was suspended.
func (s *Self) ClockSet(now time.Time) bool {
	byWall, byMonotonic := now.Round(0).Sub(s.T0), now.Sub(s.T0)
	return (byWall - byMonotonic).Abs() > liveness.ClockLeap
}

// On returns the fields that the process signs in a digest on topic.
func (s *Self) On(topic string, lineage bool) gossipstate.Self {
	self := gossipstate.Self{ID: s.ID, Generation: s.Generation, Status: s.Status, Lineage: lineage}
	if topic == wire.Members {
		self.BeatAnchor, self.BeatT0, self.BeatInterval = s.Chain.Anchor(), uint64(s.T0.UnixMilli()), s.Interval
		self.BeatLength, self.BeatStrands = s.Chain.Length(), s.Chain.Strands()
	}
	return self
}

// answerWithin is how long a running process may take to answer a move. A later answer only leads to another challenge. Guess.
const answerWithin = time.Minute

// MoveAbove decides how the process reacts to a digest of its identity that it did not sign, and whose generation seen is at least
// its own. It returns the generation to take. fresh must be unpredictable, and above seen+1. If ok is false, another process is
// running, and this one must stop writing.
//
// The digest may come from a running process, or from this one before it was reverted. Only a running one reacts to what this
// process does next:
//
//  1. A process answers a higher generation by taking the next one.
//  2. A process that sees what looks like an answer takes a fresh generation as a challenge.
//  3. If that is answered too, the process stops. Of two running processes, that is the one that started later.
func (s *Self) MoveAbove(seen, fresh gossipstate.Generation, now time.Time) (next gossipstate.Generation, ok bool) {
	justMoved, isAnswer := s.JustMoved(now), seen == s.Generation+1
	if isAnswer && s.challenging && justMoved {
		return 0, false
	}
	s.Contested = s.Contested || justMoved && seen > s.Generation
	s.NoteMove(now)
	s.challenging = isAnswer
	if isAnswer || seen == s.Generation { // the next generation would pass for an answer
		return fresh, true
	}
	return seen + 1, true
}

// NoteMove records that the process takes a generation above a state that it did not sign.
func (s *Self) NoteMove(now time.Time) { s.Moved, s.movedAt, s.challenging = true, now, false }

// JustMoved reports whether it has done so within the last minute.
func (s *Self) JustMoved(now time.Time) bool { return s.Moved && now.Sub(s.movedAt) < answerWithin }
