// This file decides when a peer that should stay connected is dialled. It has no clock and no lock.
//
// It delays the redial of a peer that the node does not need at present. For example:
//
//  1. A hundred nodes name one bootstrap peer, whose connection manager closes the connections above its limit.
//  2. Each closed node has other neighbours by then. If it redialled at once, the peer would close another connection.
//  3. So the node waits, twice as long after each closure. It stops waiting as soon as it is short of neighbours.
//
// A closure for another reason looks the same, and is treated the same. A peer that cannot be dialled gets no such delay, because
// it may be the only path to another part of the network.

package conns

import (
	"cmp"
	"time"
)

const (
	// needCheck is how often a spared peer is checked for being needed again. Guess.
	needCheck = 2 * time.Second

	// shortageBackoff bounds the delay after a failed attempt while neighbours are missing. A node thus joins within ten seconds after
	// the first bootstrap peer comes up, including up to five for an attempt that is already in progress.
	shortageBackoff = 4 * time.Second
)

// Delays are the bounds of the delay between two attempts to reach a peer. Each is at least as long as the one before it.
type Delays struct {
	Min   time.Duration
	Max   time.Duration // the delay doubles with each failed attempt and each short connection, up to this
	Spare time.Duration // for a peer that is not needed, it starts at Max and doubles with each closure, up to this
}

// Status describes a peer that is being kept connected.
type Status struct {
	Connected bool
	Spared    bool      // it is not dialled, because the node does not need it
	Retry     time.Time // of the next attempt; zero if it is connected or being dialled
}

// need is how much the node needs a peer that is not connected.
type need int

const (
	needed   need = iota // neighbours are missing
	optional             // the node has enough others
	paused               // it needs no such peer at all
)

// step is what the driver does next. With neither action, it waits until wake, or until the peer's connections change.
type step struct {
	Status
	dial, refresh bool
	wake          time.Time
}

// redial is the schedule of one peer.
type redial struct {
	Delays
	int64N func(int64) int64 // as in math/rand/v2

	schedule   Schedule
	due        time.Time // of the next attempt; zero before the first
	closures   int       // in a row, of connections that lasted less than Spare
	spareUntil time.Time
	refreshes  int // during this connection
	refreshAt  time.Time
}

// connected returns the next step for a peer that is connected.
func (r *redial) connected(now time.Time) step {
	isNew := r.schedule.Since.IsZero()
	r.schedule.Connected(now)
	if isNew {
		r.refreshes, r.spareUntil = 0, time.Time{}
	}
	refresh := !isNew && !now.Before(r.refreshAt)
	if isNew || refresh {
		r.refreshes++
		r.refreshAt = now.Add(r.spareDelay(r.refreshes))
	}
	return step{Status: Status{Connected: true}, refresh: refresh, wake: r.refreshAt}
}

// disconnected returns the next step for a peer that is not connected.
func (r *redial) disconnected(n need, now time.Time) step {
	if !r.schedule.Since.IsZero() {
		r.lost(now)
	}
	switch {
	case now.Before(r.due):
		return step{Status: Status{Retry: r.due}, wake: r.due}
	case n != needed && now.Before(r.spareUntil):
		return step{Status: Status{Spared: true, Retry: r.spareUntil}, wake: now.Add(min(needCheck, r.spareUntil.Sub(now)))}
	case n == paused && !r.due.IsZero():
		return step{Status: Status{Spared: true, Retry: r.due}, wake: now.Add(needCheck)}
	}
	r.spareUntil = time.Time{}
	return step{dial: true}
}

// lost delays the next attempt even after a steady connection, because all nodes lose a restarting peer at once.
func (r *redial) lost(now time.Time) {
	if now.Sub(r.schedule.Since) >= r.Spare {
		r.closures = 0
	}
	r.closures++
	r.due = now.Add(max(r.Min, cmp.Or(r.schedule.Lost(r.backoff(), now), r.backoff().Delay(1))))
	r.spareUntil = r.due.Add(r.spareDelay(r.closures))
}

// failed records a failed attempt.
func (r *redial) failed(n need, now time.Time) {
	backoff := r.backoff()
	if n == needed {
		backoff.Most = min(backoff.Most, shortageBackoff)
	}
	r.due = now.Add(max(r.Min, r.schedule.Failed(backoff)))
}

func (r *redial) backoff() Backoff { return Backoff{First: 2 * r.Min, Most: r.Max, Int64N: r.int64N} }

func (r *redial) spareDelay(n int) time.Duration {
	return Backoff{First: r.Max, Most: r.Spare, Int64N: r.int64N}.Delay(n)
}
