package gossipstate

import (
	"iter"
	"maps"
	"math"
	"slices"
	"time"
)

// An owner ends its own expired entries with tombstones, so that a reader's wrong clock cannot hide them. An owner that is dead, has
// left or has a full disk cannot do that. Readers then treat its expired entries as tombstones of the same clock. Copies, roots and
// fingerprints do not change.

// overdueAfter is how long readers wait for the tombstone or the renewal of an expired entry whose owner is not gone. A guess: the owner
// writes the tombstone within two seconds.
const overdueAfter = 5 * time.Second

// returnGrace is how long the expired entries of an owner that has come back stay hidden. It gives the owner's tombstones time to
// arrive, so that the keys do not reappear in between. A guess: the owner writes them within two seconds.
const returnGrace = 10 * time.Second

// expiry records up to which time the entries of each owner count as expired. All times are unix ms.
type expiry struct {
	lag      time.Duration // see SetExpiryLag
	everyone uint64        // horizon of all owners; 0 without a lag
	gone     map[ID]*absence
	overdue  map[ID]overdue
	next     map[ID]uint64 // no live entry of the owner expires between its horizon and this time; absent: none at all
}

// absence is an owner that is gone, or that came back less than returnGrace ago.
type absence struct {
	horizon uint64 // entries that expire at or before it are hidden
	back    uint64 // when the owner came back; 0: it has not
}

// overdue is the horizon that follows from an owner's own clock.
type overdue struct {
	horizon uint64
	next    uint64 // the horizon after the next Expire
}

func (x *expiry) horizon(owner ID) uint64 {
	horizon := max(x.everyone, x.overdue[owner].horizon)
	if a := x.gone[owner]; a != nil {
		return max(a.horizon, horizon)
	}
	return horizon
}

// track notes that owner has the entry e.
func (x *expiry) track(owner ID, e *Entry) {
	if e == nil || e.Tombstone || e.Expires == 0 {
		return
	}
	if x.next == nil {
		x.next = map[ID]uint64{}
	}
	if at, known := x.next[owner]; !known || e.Expires < at {
		x.next[owner] = e.Expires
	}
}

func (x *expiry) visible(r Record) Record {
	if !r.Live() || r.Entry.Expires == 0 {
		return r
	}
	return asOf(r, x.horizon(r.Owner))
}

// asOf returns r, or the tombstone that stands for it if it has expired at horizon.
func asOf(r Record, horizon uint64) Record {
	e := r.Entry
	if e.Tombstone || e.Expires == 0 || e.Expires > horizon {
		return r
	}
	return Record{r.Owner, &Entry{Key: e.Key, Version: e.Version, Clock: e.Clock, Tombstone: true, Written: e.Expires, Ext: e.Ext}}
}

func unixMilli(t time.Time) uint64 { return uint64(max(1, t.UnixMilli())) }

// Visible returns r as readers see it: a tombstone with the same clock if Expire has hidden the entry, and otherwise r itself. Get,
// GetOwned, List and ListOwned return entries as they were signed; Events already have Visible applied.
func (s *State) Visible(r Record) Record { return s.merged.expiry.visible(r) }

// SetGone records whether owner is dead or has left. For entries already held, it takes effect at the next Expire.
func (s *State) SetGone(owner ID, gone bool, now time.Time) {
	x := &s.merged.expiry
	switch a := x.gone[owner]; {
	case gone && a == nil:
		if x.gone == nil {
			x.gone = map[ID]*absence{}
		}
		x.gone[owner] = &absence{}
		if _, some := x.next[owner]; !some { // readers are not affected yet; what arrives expired is then never shown
			x.gone[owner].horizon = unixMilli(now)
		}
	case gone:
		a.back = 0
	case a != nil && a.back == 0:
		a.back = unixMilli(now)
	}
}

// Expiring yields the owners that may have entries with an expiry, in no particular order. Call SetOwnerTime for each before Expire.
func (s *State) Expiring() iter.Seq[ID] { return maps.Keys(s.merged.expiry.next) }

// SetOwnerTime records a time that the clock of owner has reached. Its entries that expired 5 s or more before that are hidden, even if
// it is not gone. For entries already held, it takes effect at the next Expire.
func (s *State) SetOwnerTime(owner ID, reached time.Time) {
	x := &s.merged.expiry
	o := x.overdue[owner]
	if o.next = unixMilli(reached.Add(-overdueAfter)); unixMilli(reached) >= o.horizon {
		o.next = max(o.next, o.horizon) // a slightly lower estimate must not bring keys back
	}
	if _, some := x.next[owner]; !some {
		o.horizon = o.next
	}
	if x.overdue == nil {
		x.overdue = map[ID]overdue{}
	}
	x.overdue[owner] = o
}

// SetExpiryLag makes Expire hide the entries of every owner, gone or not, lag after they expire. It is meant for replicas that run no
// failure detector. The default, 0, disables it.
func (s *State) SetExpiryLag(lag time.Duration) { s.merged.expiry.lag = lag }

// Expire hides the entries of gone owners that have expired at now. It shows them again if their owner has been back for 10 s and has
// not removed them. It returns the resulting events, sorted by owner and key. It visits only the entries that have expired, so it is
// cheap to call often.
func (s *State) Expire(now time.Time) (events []Event) {
	x := &s.merged.expiry
	before := make(map[ID]uint64, len(x.next))
	for owner := range x.next {
		before[owner] = x.horizon(owner)
	}
	x.advance(now)
	var moved []ID
	for owner, at := range x.next {
		if horizon := x.horizon(owner); at <= horizon || horizon < before[owner] || s.owners[owner] == nil {
			moved = append(moved, owner)
		}
	}
	slices.SortFunc(moved, ID.Compare)
	for _, owner := range moved {
		events = s.moveHorizon(events, owner, before[owner])
	}
	return events
}

// advance brings all horizons up to now.
func (x *expiry) advance(now time.Time) {
	ms := unixMilli(now)
	if x.everyone = 0; x.lag > 0 {
		x.everyone = unixMilli(now.Add(-x.lag))
	}
	for owner, o := range x.overdue {
		if _, some := x.next[owner]; some {
			x.overdue[owner] = overdue{o.next, o.next}
		} else {
			delete(x.overdue, owner)
		}
	}
	for owner, a := range x.gone {
		switch {
		case a.back == 0:
			a.horizon = ms
		case ms < a.back || ms-a.back >= uint64(returnGrace.Milliseconds()): // the clock may have been set back
			delete(x.gone, owner)
		}
	}
}

// moveHorizon appends what readers see now that the horizon of owner is no longer before, and finds its next expiry.
func (s *State) moveHorizon(events []Event, owner ID, before uint64) []Event {
	x := &s.merged.expiry
	horizon := x.horizon(owner)
	delete(x.next, owner)
	var crossed []Record
	later := s.eachExpiring(owner, max(before, horizon), func(e *Entry) {
		if e.Expires > horizon {
			x.track(owner, e)
		} else if _, known := x.next[owner]; !known {
			x.next[owner] = math.MaxUint64 // stays listed, in case its horizon moves back
		}
		if (e.Expires <= before) != (e.Expires <= horizon) {
			crossed = append(crossed, Record{owner, e})
		}
	})
	x.track(owner, &Entry{Expires: later})
	crossed = slices.DeleteFunc(crossed, func(r Record) bool {
		return s.merged.allowed.hidesOwned(s.cfg.Domain.Topic, owner, r.Entry.Key) // and so all its shared keys
	})
	sortByKey(crossed)
	for _, r := range crossed {
		if e := r.Entry; !Shared(s.cfg.Domain.Topic, e.Key) || s.Get(e.Key) == r {
			events = appendChange(events, e.Key, asOf(r, before), asOf(r, horizon))
		}
	}
	return events
}

// eachExpiring calls f for the values of owner that expire at or before until, and for all that have an expiry and are only pinned.
// It returns the earliest expiry of the others, or 0.
func (s *State) eachExpiring(owner ID, until uint64, f func(*Entry)) (next uint64) {
	if held := s.owners[owner]; held != nil {
		next = held.tree.top.eachExpiring(until, f)
	}
	pinsOf(&s.merged).Scan(func(key string, r Record) bool {
		if r.Owner == owner && r.Live() && r.Entry.Expires != 0 && s.GetOwned(owner, key) != r {
			f(r.Entry)
		}
		return true
	})
	return next
}
