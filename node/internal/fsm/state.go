// This file applies entries to the state, and holds the rules of sessions and locks.

package fsm

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// State is the replicated state. Voters that have applied the same entries have equal states.
type State struct {
	index    uint64 // of the last applied entry
	frozen   bool   // between Recover and Resume
	sessions map[uint64]*session
	locks    map[string]*lock // those with a holder or a waiter
	claims   int              // in all locks
	periods  periods
	log      numbering
}

// session is identified by the index of the entry that opened it, so an ID is never used twice.
type session struct {
	peer   gossipstate.ID
	nonce  uint64
	ttl    time.Duration
	broken bool
}

// New returns the state before the first entry.
func New() *State {
	return &State{sessions: map[uint64]*session{}, locks: map[string]*lock{}, periods: periods{}, log: newNumbering()}
}

// Result is the effect of one entry.
type Result struct {
	Reply    Reply
	Locks    []string // whose holder or queue has changed
	Sessions bool     // a session was opened, broken or ended
	Batch    Batch    // the records that were added, if any
}

// Apply applies the Raft entry with the given index and data. An entry that is malformed changes nothing but the index.
func (s *State) Apply(index uint64, data []byte) Result {
	s.index = index
	r := Result{Reply: Reply{Index: index}}
	e, err := decodeEntry(data)
	if err != nil {
		r.Reply.Status = s.load(data, &r) // the only other valid encoding
		return r
	}
	switch e.Op {
	case Open:
		s.open(&e, &r)
	case Close:
		if ses := s.sessions[e.Session]; ses != nil && ses.peer == e.from {
			s.end(e.Session, &r)
		}
	case Expire:
		s.end(e.Session, &r)
	case Acquire:
		r.Reply.Status = s.acquire(&e, &r)
	case Release:
		r.Reply.Status = s.release(&e, &r)
	case Break:
		r.Reply.Status = s.breakLock(&e, &r)
	case Append:
		s.log.append(&e, s.Holds, &r)
	case Resume:
		s.frozen, r.Locks = false, s.names()
	case Grant:
		r.Locks = []string{e.Name}
	default:
		r.Reply.Status = Invalid
	}
	for _, name := range r.Locks {
		if c := s.locks[name].next(); c != nil && !s.frozen {
			c.token, c.since = index, e.time
		}
	}
	if e.Op == Acquire {
		r.Reply.Holders = s.HolderFor(e.Session, e.Name)
	}
	return r
}

// Recover marks the start of a successor group. It drops all sessions. Their holders do not know that yet, so no lock is granted until
// the leader proposes Resume, MaxTTL later.
func (s *State) Recover(index uint64) {
	s.index, s.frozen = index, true
	s.sessions, s.locks, s.claims = map[uint64]*session{}, map[string]*lock{}, 0
}

func (s *State) open(e *entry, r *Result) {
	own := 0
	for id, ses := range s.sessions {
		if ses.peer != e.from {
			continue
		}
		if own++; ses.nonce == e.Nonce { // at most one session matches
			r.Reply.Session, r.Reply.TTL = id, ses.ttl
			return
		}
	}
	if own >= MaxPeerSessions || len(s.sessions) >= MaxSessions {
		r.Reply.Status = TooManySessions
		return
	}
	s.sessions[s.index] = &session{peer: e.from, nonce: e.Nonce, ttl: e.TTL}
	r.Reply.Session, r.Reply.TTL, r.Sessions = s.index, e.TTL, true
}

// end removes a session with all its claims.
func (s *State) end(session uint64, r *Result) {
	for _, name := range s.names() {
		if i := s.locks[name].position(session); i >= 0 {
			s.withdraw(name, i, r)
		}
	}
	delete(s.sessions, session)
	r.Sessions = true
}

// withdraw removes claim i from a lock.
func (s *State) withdraw(name string, i int, r *Result) {
	l := s.locks[name]
	if l.queue = slices.Delete(l.queue, i, i+1); len(l.queue) == 0 {
		delete(s.locks, name)
	}
	s.claims--
	r.Locks = append(r.Locks, name)
}

func (s *State) acquire(e *entry, r *Result) Status {
	if status := s.Claim(e.from, e.Session, e.Name); status != Held {
		return status
	}
	if e.OncePer > 0 {
		if status := s.periods.admit(e, &r.Reply); status != OK {
			return status
		}
	}
	old, limit := cmp.Or(s.locks[e.Name], &lock{}), max(e.Limit, 1)
	l := &lock{append(old.queue, claim{session: e.Session, index: s.index, value: bytes.Clone(e.Value), limit: limit})}
	waits := s.frozen || len(old.holders()) < len(old.queue) || !old.admits(limit)
	switch {
	case waits && (e.Try || e.OncePer > 0):
		return Held
	case s.claims >= MaxClaims, s.weight()-old.weight()+l.weight() > MaxLocks:
		return TooManyLocks
	case e.OncePer > 0:
		s.periods[e.Name] = period{e.Name, e.from, e.OncePer, e.Clocks}
	}
	s.locks[e.Name] = l
	s.claims++
	if r.Locks = append(r.Locks, e.Name); waits {
		return Queued
	}
	return OK
}

func (s *State) weight() (sum int) {
	for _, l := range s.locks {
		sum += l.weight()
	}
	return sum
}

// Grantable reports whether the named lock has room for its first waiter. An entry makes at most one grant of a lock, because its index
// is the token. If it makes room for several, the leader must propose Grant for the others.
func (s *State) Grantable(name string) bool { return !s.frozen && s.locks[name].next() != nil }

// release ignores a claim made after e.Token, so that a delayed retry cannot release a lock that the session has acquired again.
func (s *State) release(e *entry, r *Result) Status {
	if ses := s.sessions[e.Session]; ses == nil || ses.peer != e.from {
		return NoSession
	}
	if l := s.locks[e.Name]; l != nil {
		if i := l.position(e.Session); i >= 0 && l.queue[i].index <= e.Token {
			s.withdraw(e.Name, i, r)
		}
	}
	return OK
}

// breakLock leaves the session its locks until it ends, because its application may be using them. It only leaves the queues.
func (s *State) breakLock(e *entry, r *Result) Status {
	if !s.Holds(e.Name, e.Token) {
		return NotHolder
	}
	l := s.locks[e.Name]
	session := l.queue[l.holder(e.Token)].session
	s.sessions[session].broken, r.Sessions = true, true
	for _, name := range s.names() {
		switch i := s.locks[name].position(session); {
		case i < 0:
		case s.locks[name].queue[i].token != 0:
			r.Locks = append(r.Locks, name)
		default:
			s.withdraw(name, i, r)
		}
	}
	return OK
}

func (s *State) names() []string { return slices.Sorted(maps.Keys(s.locks)) }

// Index returns the index of the last applied entry.
func (s *State) Index() uint64 { return s.index }

// Last returns the number of the last record, or 0.
func (s *State) Last() uint64 { return s.log.last }

// Counts returns the number of sessions, and of locks that have a holder or a waiter.
func (s *State) Counts() (sessions, locks int) { return len(s.sessions), len(s.locks) }

// Holds reports whether token holds the named lock.
func (s *State) Holds(name string, token uint64) bool {
	return s.locks[name].holder(token) >= 0
}

// TTL returns the TTL of a session that peer may renew, or 0 if there is no such session.
func (s *State) TTL(peer gossipstate.ID, session uint64) time.Duration {
	if ses := s.sessions[session]; ses != nil && ses.peer == peer && !ses.broken {
		return ses.ttl
	}
	return 0
}

// Claim returns OK if the session holds the lock, Queued if it waits for it, NoSession if peer may not renew the session, and otherwise
// Held, whether or not the lock has a holder.
func (s *State) Claim(peer gossipstate.ID, session uint64, name string) Status {
	switch l := s.locks[name]; {
	case s.TTL(peer, session) == 0:
		return NoSession
	case l == nil || l.position(session) < 0:
		return Held
	case l.queue[l.position(session)].token != 0:
		return OK
	}
	return Queued
}

// Holders returns the holders of the named lock, oldest first. For the name "" it returns all holders, sorted by name.
func (s *State) Holders(name string) []Holder {
	if name == "" {
		return s.holders(s.names(), 0)
	}
	return s.holders([]string{name}, 0)
}

// HolderFor returns at most one holder of the named lock: the session if it is one, and otherwise the oldest.
func (s *State) HolderFor(session uint64, name string) []Holder {
	all := s.holders([]string{name}, session)
	if len(all) == 0 {
		all = s.Holders(name)
	}
	return all[:min(len(all), 1)]
}

// HeldBy returns the locks that a session holds, sorted by name.
func (s *State) HeldBy(session uint64) []Holder { return s.holders(s.names(), session) }

// holders describes those of the locks that the session holds, or that any session holds if session is 0.
func (s *State) holders(names []string, session uint64) []Holder {
	var all []Holder
	for _, name := range names {
		l := s.locks[name]
		holders := l.holders()
		for _, c := range holders {
			if ses := s.sessions[c.session]; session == 0 || c.session == session {
				all = append(all, Holder{name, ses.peer, c.value, c.token, c.since, ses.ttl, len(l.queue) - len(holders), ses.broken})
			}
		}
	}
	return all
}
