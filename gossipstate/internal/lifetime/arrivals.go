package lifetime

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file records when a write of each author last arrived on a topic, by this node's clock. That shows whose writes may be
// later than a change of the secret which this node has missed: see exclusion.go.
//
// Invariant: no recorded time is earlier than the arrival, in memory or in the store. The store therefore has a time in the near
// future for an author that is writing, so that the record need not be written with every batch.

// Both are guesses.
const (
	arrivalsAhead = 30 * time.Second
	maxArrivals   = 1024 // authors on one topic
)

const arrivalsRecord = "arrivals/"

// arrivals holds times in unix ms. An author is named by the first 8 bytes of its ID.
type arrivals struct {
	latest  map[uint64]int64
	stored  map[uint64]int64
	others  int64 // stands for every author that is not listed
	changed bool  // since the last Save
}

// arrival is a stored row. Author 0 stands for the others.
type arrival struct {
	Author uint64
	At     int64
}

func shortID(id wire.ID) uint64 { return binary.BigEndian.Uint64(id[:]) }

// of returns when a write of author may last have arrived.
func (a *arrivals) of(author wire.ID) int64 {
	if at, listed := a.latest[shortID(author)]; listed {
		return at
	}
	return a.others
}

func (a *arrivals) isEmpty() bool { return len(a.latest) == 0 && a.others == 0 }

func (a *arrivals) note(author wire.ID, at int64) {
	id := shortID(author)
	put(&a.latest, id, max(at, a.of(author)))
	a.changed = a.changed || at > a.stored[id]
	if len(a.latest) > maxArrivals {
		a.others = max(a.others, slices.Sorted(maps.Values(a.latest))[maxArrivals/8])
		prune(&a.latest, func(_ uint64, at int64) bool { return at <= a.others })
		a.changed = true
	}
}

// encode returns the record. It stays valid for the given time while the recent authors continue to write.
func (a *arrivals) encode(now time.Time, ahead time.Duration) []byte {
	if a.stored = nil; a.isEmpty() {
		return nil
	}
	rows := []arrival{{At: a.others}}
	for _, id := range slices.Sorted(maps.Keys(a.latest)) {
		at := a.latest[id]
		if isWriting := at > now.Add(-ahead).UnixMilli(); isWriting {
			at = max(at, now.Add(ahead).UnixMilli())
		}
		rows = append(rows, arrival{id, at})
		put(&a.stored, id, at)
	}
	return appendRows(nil, rows)
}

// decode reports whether the record is present and intact.
func (a *arrivals) decode(record []byte) (ok bool) {
	var rows []arrival
	if takeRows(&record, &rows, maxArrivals+1) != nil || len(rows) == 0 {
		return false
	}
	a.others = rows[0].At
	for _, row := range rows[1:] {
		put(&a.latest, row.Author, row.At)
	}
	a.stored = maps.Clone(a.latest)
	return true
}

// arrivalTime returns the present in unix ms, or a later time while this node's clock is behind that of its last run.
func (e *Engine) arrivalTime() int64 {
	if e.now.Before(e.lastLife) {
		return e.lastLife.Add(time.Hour).UnixMilli() // lastLife is stored only periodically
	}
	return e.now.UnixMilli()
}

// noteArrivals records the authors of the shared keys in a change that a peer has sent.
func (t *topic) noteArrivals(owner wire.ID, change *gossipstate.Result) {
	if !t.mayMissChange() {
		return
	}
	if t.exclusion == nil && t.excluded.done != "" { // the node has left the network that had it
		t.excluded = excluded{changed: true}
	}
	if slices.ContainsFunc(change.Removed, func(key string) bool { return gossipstate.Shared(t.name, key) }) {
		t.arrivals.note(owner, t.arrivalTime())
	}
	previous := t.cfg.Self
	for _, e := range change.Changed {
		if author := origin.Of(owner, e).Author; author != previous && gossipstate.Shared(t.name, e.Key) {
			t.arrivals.note(author, t.arrivalTime())
			previous = author
		}
	}
}

// mayMissChange reports whether the network's secret can change without this node.
func (e *Engine) mayMissChange() bool { return e.cfg.FollowsChanges && e.access == nil }

// Closing makes the next Save store the exact times of arrival. No update may follow.
func (e *Engine) Closing() {
	e.closing = true
	for _, t := range e.sorted {
		t.arrivals.changed = t.arrivals.changed || !maps.Equal(t.arrivals.latest, t.arrivals.stored)
	}
}

func (t *topic) encodeArrivals() ([]byte, error) {
	if t.closing {
		return t.arrivals.encode(t.now, 0), nil
	}
	return t.arrivals.encode(t.now, arrivalsAhead), nil
}
