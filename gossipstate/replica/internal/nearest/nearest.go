// Package nearest decides which members a follower probes, and when it moves to one that is nearer.
//
// A follower cannot move in a circle, because each move shortens its round trip by a clear gain. It probes at most MaxProbed
// members at a time, and each of them again only when that result has expired, which bounds the load of a crowd.
//
// The package is pure: it has no goroutines, clock or I/O.
package nearest

import (
	"maps"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// All are guesses.
const (
	// MaxProbed is how many results are kept. The best of that many random members is among the nearest 10 % with a
	// probability of 97 %.
	MaxProbed = 32

	// A gain is clear if it reaches both minGain and one part in gainShare of the present round trip.
	minGain   = 10 * time.Millisecond
	gainShare = 5

	resultLasts  = time.Hour
	failureLasts = 10 * time.Minute
)

// IsClearGain reports whether a member with the round trip other is worth a move from one with the round trip present.
func IsClearGain(present, other time.Duration) bool {
	return present-other >= max(minGain, present/gainShare)
}

// Survey holds the results of one follower's probes. The zero value has none.
type Survey struct{ results map[wire.ID]result }

type result struct {
	roundTrip time.Duration
	failed    bool
	expires   time.Time
}

// Measured records the round trip to a member.
func (s *Survey) Measured(member wire.ID, roundTrip time.Duration, now time.Time) {
	s.record(member, result{roundTrip: roundTrip, expires: now.Add(resultLasts)})
}

// Failed records that a member is unreachable, or does not serve the follower.
func (s *Survey) Failed(member wire.ID, now time.Time) {
	s.record(member, result{failed: true, expires: now.Add(failureLasts)})
}

// HasFailed reports whether Failed was the latest news of a member, and has not expired.
func (s *Survey) HasFailed(member wire.ID, now time.Time) bool {
	return s.results[member].failed && now.Before(s.results[member].expires)
}

func (s *Survey) record(member wire.ID, r result) {
	if s.results == nil {
		s.results = map[wire.ID]result{}
	}
	s.results[member] = r
}

// Next returns the one of others to probe, for a follower whose round trip is present. That is the nearest one that has promised
// a clear gain, or else the first one without a result.
func (s *Survey) Next(present time.Duration, others []wire.ID, now time.Time) (next wire.ID, found bool) {
	if !IsClearGain(present, 0) {
		return next, false
	}
	maps.DeleteFunc(s.results, func(_ wire.ID, r result) bool { return !now.Before(r.expires) })
	best := present
	for _, member := range others {
		r, probed := s.results[member]
		switch {
		case !probed && !found && len(s.results) < MaxProbed:
			next, found = member, true
		case probed && !r.failed && r.roundTrip < best && IsClearGain(present, r.roundTrip):
			next, found, best = member, true, r.roundTrip
		}
	}
	return next, found
}
