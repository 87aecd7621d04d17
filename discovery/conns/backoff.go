// This file holds the backoff between the dials of one peer.

package conns

import "time"

// Steady is how long a connection must last for the backoff to reset (guess). It prevents a tight dial loop against a full or hostile peer,
// which accepts connections and closes them.
const Steady = 10 * time.Second

// Backoff is an exponential backoff with jitter.
type Backoff struct {
	First, Most time.Duration
	Int64N      func(n int64) int64 // as in math/rand/v2
}

// Delay returns the delay after the nth setback in a row: First, doubled for each earlier one and capped at Most, and then randomized
// between half of that and all of it, so that nodes do not dial in lockstep.
func (b Backoff) Delay(n int) time.Duration {
	half := min(b.First<<min(n-1, 16), b.Most) / 2
	return half + time.Duration(b.Int64N(int64(half)+1))
}

// Schedule holds the recent setbacks with one peer. The zero value has none, and is disconnected.
type Schedule struct {
	Since      time.Time // when the peer connected; zero if it is disconnected
	Failures   int       // failed dials since it was last connected
	ShortConns int       // consecutive connections that were shorter than Steady
}

// Connected records that the peer is connected. It may be called repeatedly for one connection.
func (s *Schedule) Connected(now time.Time) {
	s.Failures = 0
	if s.Since.IsZero() {
		s.Since = now
	}
}

// Failed records a failed dial, and returns the delay before the next one.
func (s *Schedule) Failed(b Backoff) time.Duration {
	s.Failures++
	return b.Delay(s.Failures)
}

// Lost records the end of a connection, and returns the delay before the next dial, which is 0 if the connection has lasted. One that ends
// before Connected was called counts as short.
func (s *Schedule) Lost(b Backoff, now time.Time) time.Duration {
	lasted := !s.Since.IsZero() && now.Sub(s.Since) >= Steady
	s.Since, s.Failures = time.Time{}, 0
	if lasted {
		s.ShortConns = 0
		return 0
	}
	s.ShortConns++
	return b.Delay(s.ShortConns)
}
