// This file grants a lock at most once per period.

package fsm

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// Limits of Request.OncePer.
const (
	MinPeriod  = time.Second
	MaxPeriod  = 366 * 24 * time.Hour
	MaxPeriods = 512 // locks whose period has not ended
	MaxClocks  = 7   // readings in one request
)

// maxEarly bounds how much earlier than its nominal end a period ends (guess: the jitter of cron on a busy machine).
const maxEarly = time.Minute

// Reading is the time on one voter's wall clock.
type Reading struct {
	Voter gossipstate.ID
	Time  time.Time
}

func (r *Reading) append(b []byte) []byte { return appendTime(append(b, r.Voter[:]...), r.Time) }

func decodeReading(d *decoder) Reading { return Reading{d.peer(), d.time()} }

// elapsed returns the time between two sets of readings, neither of which is empty. Each clock is compared with itself, so offsets
// between voters cancel, and the median outvotes a clock that was set. Sets without a common voter are compared in all pairs.
func elapsed(then, now []Reading) time.Duration {
	var same, all []time.Duration
	for _, a := range then {
		for _, b := range now {
			d := b.Time.Sub(a.Time)
			if all = append(all, d); a.Voter == b.Voter {
				same = append(same, d)
			}
		}
	}
	if len(same) > 0 {
		all = same
	}
	slices.Sort(all)
	return all[(len(all)-1)/2]
}

// period records the last grant of a lock that was requested with OncePer.
type period struct {
	name   string
	peer   gossipstate.ID
	length time.Duration
	began  []Reading
}

func (p *period) append(b []byte) []byte {
	b = appendDuration(append(appendBytes(b, p.name), p.peer[:]...), p.length)
	return appendList(b, p.began, (*Reading).append)
}

// periods holds periods by the name of their lock.
type periods map[string]period

// append appends the periods as the optional end of a message.
func (all periods) append(b []byte) []byte {
	if len(all) == 0 {
		return b
	}
	return appendList(b, slices.Sorted(maps.Keys(all)), func(name *string, b []byte) []byte {
		p := all[*name]
		return p.append(b)
	})
}

// decodePeriods returns nil at the end of a message.
func decodePeriods(d *decoder) periods {
	if len(d.rest) == 0 {
		return nil
	}
	all, previous := periods{}, ""
	for range d.count(MaxPeriods) {
		p := period{d.name(), d.peer(), d.duration(MinPeriod, MaxPeriod), list(d, MaxClocks, decodeReading)}
		d.require(p.name > previous && len(p.began) > 0)
		all[p.name], previous = p, p.name
	}
	d.require(len(all) > 0)
	return all
}

// admit returns OK if the request of e may begin a period.
func (all periods) admit(e *entry, r *Reply) Status {
	if len(e.Clocks) == 0 {
		return Invalid
	}
	p, ok := all[e.Name]
	if !ok {
		if !all.makeRoom(e.Clocks) {
			return TooManyLocks
		}
		return OK
	}
	age := elapsed(p.began, e.Clocks)
	if age < -maxEarly { // the clocks were set back, which must not block the lock for more than one period
		p.began = e.Clocks
		all[e.Name] = p
	}
	// The period ends a little early, or a job that starts every period would lose each run that is quicker than the one before.
	if age = max(age, 0); age >= e.OncePer-min(e.OncePer/20, maxEarly) {
		return OK
	}
	r.Previous, r.Age = p.peer, age
	return TooSoon
}

// makeRoom drops the periods that have ended if the table is full, and reports whether another one fits.
func (all periods) makeRoom(now []Reading) bool {
	if len(all) >= MaxPeriods {
		maps.DeleteFunc(all, func(_ string, p period) bool { return elapsed(p.began, now) >= p.length })
	}
	return len(all) < MaxPeriods
}

// merge adds the periods of a backup unless a later one is known, and reports whether all fit.
func (all periods) merge(saved periods, now []Reading) bool {
	fit := true
	for _, name := range slices.Sorted(maps.Keys(saved)) {
		switch old, ok := all[name]; {
		case !ok && !all.makeRoom(now):
			fit = false
		case !ok || elapsed(old.began, saved[name].began) > 0:
			all[name] = saved[name]
		}
	}
	return fit
}
