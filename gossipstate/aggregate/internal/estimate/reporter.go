// This file holds a member's own gauges and the schedule on which it publishes them.

package estimate

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
)

const (
	minInterval         = time.Second
	intervalPerReporter = 250 * time.Millisecond
)

// Interval returns the shortest time between two publications of one member, given the number of live members that report gauges. All
// members together thus publish at most four updates a second, which cost each node about 12 KB/s (an update costs 2.9 KB, measured).
func Interval(reporters int) time.Duration {
	return max(minInterval, time.Duration(reporters)*intervalPerReporter)
}

// Reporter holds the gauges of one member. The zero value has none. A Reporter is immutable: methods that change it return the new
// value, so a caller whose write fails can keep the old one.
type Reporter struct {
	gauges map[string]aggregate.Gauge
	entry  []byte    // the member's value of Key in the replicated state; nil if it has none
	next   time.Time // the earliest time of the next publication
}

// Gauges returns the gauges, including changes that are not yet published, sorted by name.
func (r Reporter) Gauges() []aggregate.Gauge {
	gauges := make([]aggregate.Gauge, 0, len(r.gauges))
	for _, name := range slices.Sorted(maps.Keys(r.gauges)) {
		gauges = append(gauges, r.gauges[name])
	}
	return gauges
}

// edit returns r with a map that may be modified.
func (r Reporter) edit() Reporter {
	gauges := make(map[string]aggregate.Gauge, len(r.gauges)+1)
	maps.Copy(gauges, r.gauges)
	r.gauges = gauges
	return r
}

// Set adds or replaces a gauge. It returns the errors of Gauge.Validate, and ErrTooMany.
func (r Reporter) Set(g aggregate.Gauge) (Reporter, error) {
	if err := g.Validate(); err != nil {
		return r, err
	}
	if _, ok := r.gauges[g.Name]; !ok && len(r.gauges) >= maxGauges {
		return r, fmt.Errorf("%w: this node already reports %d, which is the limit", aggregate.ErrTooMany, maxGauges)
	}
	if g.Value == 0 {
		g.Value = 0 // not -0
	}
	r = r.edit()
	r.gauges[g.Name] = g
	return r, nil
}

// Delete removes a gauge, and reports whether it existed.
func (r Reporter) Delete(name string) (Reporter, bool) {
	_, ok := r.gauges[name]
	r = r.edit()
	delete(r.gauges, name)
	return r, ok
}

// Expire removes the gauges whose time to live has passed.
func (r Reporter) Expire(now time.Time) Reporter {
	r = r.edit()
	maps.DeleteFunc(r.gauges, func(_ string, g aggregate.Gauge) bool { return g.Expires != 0 && g.Expires <= uint64(now.UnixMilli()) })
	return r
}

// Load takes the member's present entry from the replicated state; nil means none. The entry differs from the last published one after
// a restart, and when lost writes were recovered from peers. Its exact gauges then replace those that have no unpublished change. Its
// estimated gauges have no value, so the next publication withdraws them.
func (r Reporter) Load(entry []byte) Reporter {
	if bytes.Equal(entry, r.entry) {
		return r
	}
	before, _ := DecodeEntry(r.entry) // a malformed entry has no gauges
	after, _ := DecodeEntry(entry)
	r = r.edit()
	deleted := map[string]bool{}
	for _, old := range before {
		switch g, ok := r.gauges[old.Name]; {
		case !ok:
			deleted[old.Name] = true
		case g == old && !g.Estimated:
			delete(r.gauges, old.Name)
		}
	}
	for _, g := range after {
		if _, changed := r.gauges[g.Name]; !changed && !deleted[g.Name] && !g.Estimated && len(r.gauges) < maxGauges {
			r.gauges[g.Name] = g
		}
	}
	r.entry = entry
	return r
}

// Pending reports whether the entry has to be published, and the earliest time for that.
func (r Reporter) Pending() (due time.Time, ok bool) {
	return r.next, !bytes.Equal(encodeEntry(r.Gauges()), r.entry)
}

// Publish returns the entry to write, or nil if Key is to be deleted, and the Reporter as it is after that write.
func (r Reporter) Publish(now time.Time, reporters int) (Reporter, []byte) {
	r.entry, r.next = encodeEntry(r.Gauges()), now.Add(Interval(reporters))
	return r, r.entry
}

// Deadline returns the time of the next expiry or pending publication, and false if there is neither.
func (r Reporter) Deadline() (time.Time, bool) {
	deadline, ok := r.Pending()
	for _, g := range r.gauges {
		if at := time.UnixMilli(int64(g.Expires)); g.Expires != 0 && (!ok || at.Before(deadline)) {
			deadline, ok = at, true
		}
	}
	return deadline, ok
}
