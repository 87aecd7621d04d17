// This file holds the timing of leases, as the leader and as the holder count it.

package fsm

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// Timers decides when sessions expire. A leader makes new Timers for each of its terms, after it has applied the first entry of that
// term. Every session thus gets a full TTL from a new leader, which covers any renewal that an earlier leader confirmed.
//
// The zero value is ready to use. All times must come from one monotonic clock.
type Timers struct {
	sessions map[uint64]timer
	resume   timer // of the end of the pause that follows a recovery
}

type timer struct {
	end   time.Time
	fired bool // the entry has been handed out for proposal
}

// Due returns the requests that the leader must propose now, in its present term, and the time of the next one, which is zero if no
// timer is running. The leader calls it at that time and whenever Result.Sessions is set. Each request is returned once.
func (t *Timers) Due(s *State, now time.Time) (due []Request, next time.Time) {
	check := func(tm timer, length time.Duration, r Request) timer {
		if tm.end.IsZero() {
			tm.end = now.Add(length)
		}
		switch {
		case tm.fired:
		case !now.Before(tm.end):
			due, tm.fired = append(due, r), true
		case next.IsZero() || tm.end.Before(next):
			next = tm.end
		}
		return tm
	}
	running := make(map[uint64]timer, len(s.sessions))
	for _, id := range slices.Sorted(maps.Keys(s.sessions)) {
		running[id] = check(t.sessions[id], s.sessions[id].ttl, Request{Op: Expire, Session: id})
	}
	if t.sessions = running; s.frozen {
		t.resume = check(t.resume, MaxTTL, Request{Op: Resume})
	}
	return due, next
}

// Renew restarts a session's timer and returns its TTL. It returns 0 if peer may not renew the session or if its expiry has been
// proposed. The leader must have completed a ReadIndex round of its present term after it received the request.
func (t *Timers) Renew(s *State, peer gossipstate.ID, session uint64, now time.Time) time.Duration {
	ttl := s.TTL(peer, session)
	if ttl == 0 || t.sessions[session].fired {
		return 0
	}
	if t.sessions == nil {
		t.sessions = map[uint64]timer{}
	}
	t.sessions[session] = timer{end: now.Add(ttl)}
	return ttl
}

// Lease is the holder's view of a session. It counts from when the last successful renewal was sent, because the leader's timer
// started after that.
type Lease struct {
	TTL  time.Duration
	Sent time.Time
}

// Age returns the time since the renewal was sent, by the monotonic or the wall clock, whichever says more. The monotonic clock may
// stand still while the machine is suspended, and the wall clock may be set back.
func (l Lease) Age(now time.Time) time.Duration {
	return max(now.Sub(l.Sent), now.Round(0).Sub(l.Sent.Round(0)))
}

// RenewAt returns the age at which the holder renews.
func (l Lease) RenewAt() time.Duration { return l.TTL / 3 }

// StopAt returns the age at which the holder starts to stop its work.
func (l Lease) StopAt() time.Duration { return l.TTL / 10 * 7 }

// EndAt returns the age by which the holder's work must have stopped. The margin to the TTL allows the holder's clock to run 5% slow
// while the leader's runs 5% fast: 0.9/0.95 < 1/1.05.
func (l Lease) EndAt() time.Duration { return l.TTL / 10 * 9 }
