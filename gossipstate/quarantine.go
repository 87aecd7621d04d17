package gossipstate

import (
	"cmp"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// quarantineFor is how long a forgotten owner stays in quarantine. An owner that returns later is treated as new, and may bring back
	// a shared key that was deleted in the meantime.
	quarantineFor = 30 * 24 * time.Hour
	// maxQuarantined is the maximum number of owners in quarantine, which equals the maximum number of owners on a topic. Each takes
	// about 100 bytes. The oldest entries are evicted first.
	maxQuarantined = wire.MaxOwners
)

// Forgotten records an owner's latest proof of life at the time when it was forgotten. Only a later proof ends the quarantine.
type Forgotten struct {
	Owner      ID
	Generation Generation // of its digest on the topic Members
	Version    Version    // of the same digest
	Beat       uint32     // index of its latest beat under that digest; 0 if none
	Since      time.Time  // when it was forgotten; if in the future, the owner may return until then as if it had not been
}

// exceeds reports whether f is a later proof of life than other, for the same owner.
func (f *Forgotten) exceeds(other *Forgotten) bool {
	return cmp.Or(cmp.Compare(f.Generation, other.Generation), cmp.Compare(f.Version, other.Version), cmp.Compare(f.Beat, other.Beat)) > 0
}

// Quarantine records the owners that a replica has forgotten, so that a peer that retains them longer cannot reintroduce them. Only a
// later proof of life readmits an owner. Entries are bounded in number and age. The zero Quarantine is empty and ready to use. It is not
// safe for concurrent use.
type Quarantine struct {
	held    map[ID]quarantineEntry
	queue   []admission // in order of admission; stale if the owner was since released or added again
	entered uint64      // number of admissions so far
}

// quarantineEntry is an owner in quarantine, with the number of its admission.
type quarantineEntry struct {
	Forgotten
	admission uint64
}

type admission struct {
	owner  ID
	number uint64
}

// stands reports whether e is still the current admission of its owner.
func (q *Quarantine) stands(e admission) bool {
	in, there := q.held[e.owner]
	return there && in.admission == e.number
}

// Add puts an owner into quarantine, or updates its entry. It ignores an f that is an earlier proof of life than the stored one. evicted
// lists the owners that were dropped to make space, oldest first. Times should be roughly increasing across calls, because entries
// expire in insertion order.
func (q *Quarantine) Add(f Forgotten) (evicted []ID) {
	if old, there := q.held[f.Owner]; there && !f.exceeds(&old.Forgotten) {
		return nil
	}
	if q.held == nil {
		q.held = map[ID]quarantineEntry{}
	}
	q.entered++
	q.held[f.Owner] = quarantineEntry{f, q.entered}
	q.queue = append(q.queue, admission{f.Owner, q.entered})
	for len(q.held) > maxQuarantined {
		evicted = append(evicted, q.pop())
	}
	q.compact()
	return evicted
}

// pop removes and returns the owner that has been in quarantine longest. The quarantine must not be empty.
func (q *Quarantine) pop() ID {
	for {
		e := q.queue[0]
		q.queue = q.queue[1:]
		if q.stands(e) {
			delete(q.held, e.owner)
			return e.owner
		}
	}
}

// compact removes stale elements from the queue once it is about twice as long as the number of held owners.
func (q *Quarantine) compact() {
	if len(q.queue) > 2*len(q.held)+16 {
		q.queue = slices.DeleteFunc(slices.Clone(q.queue), func(e admission) bool { return !q.stands(e) })
	}
}

// Get returns the quarantine entry of owner; ok is false if there is none.
func (q *Quarantine) Get(owner ID) (f Forgotten, ok bool) {
	in, ok := q.held[owner]
	return in.Forgotten, ok
}

// Refuses reports whether d, a digest on the topic Members, belongs to an owner in quarantine and is not newer than its entry.
func (q *Quarantine) Refuses(d *Digest) bool {
	f, there := q.held[d.Owner]
	return there && cmp.Or(cmp.Compare(d.Generation, f.Generation), cmp.Compare(d.Version, f.Version)) <= 0
}

// RefusesBeat reports whether the beat with the given index belongs to an owner in quarantine and is not later than its entry. The
// caller must have verified the beat against d's chain.
func (q *Quarantine) RefusesBeat(d *Digest, index uint32) bool {
	f, there := q.held[d.Owner]
	life := Forgotten{Generation: d.Generation, Version: d.Version, Beat: index}
	return there && !life.exceeds(&f.Forgotten)
}

// Lift removes owner from quarantine and reports whether it was there.
func (q *Quarantine) Lift(owner ID) bool {
	_, there := q.held[owner]
	delete(q.held, owner)
	q.compact()
	return there
}

// Expire removes and returns the owners that have been in quarantine for quarantineFor at now, oldest first.
func (q *Quarantine) Expire(now time.Time) (expired []ID) {
	for len(q.queue) > 0 {
		e := q.queue[0]
		if q.stands(e) {
			if now.Sub(q.held[e.owner].Since) < quarantineFor {
				break
			}
			expired = append(expired, e.owner)
			delete(q.held, e.owner)
		}
		q.queue = q.queue[1:]
	}
	return expired
}

// Len returns the number of owners in quarantine.
func (q *Quarantine) Len() int { return len(q.held) }

// All returns the quarantine entries, oldest first, in a new slice.
func (q *Quarantine) All() []Forgotten {
	all := make([]Forgotten, 0, len(q.held))
	for _, e := range q.queue {
		if q.stands(e) {
			all = append(all, q.held[e.owner].Forgotten)
		}
	}
	return all
}
