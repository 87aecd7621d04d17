// This file holds the observation clock: silence counts only while this node could have heard. The clock stands still while the
// process is paused, and runs slowly while it is starved of CPU. Lost time is added to the timestamps that timeouts start from, so no
// other rule needs to know of it.
//
// Every accusation creates work for all members. If they share too few cores, that work delays more beats and causes more accusations,
// in a storm that outlasts its cause (Bronson, Aghayev, Charapko, Zhu 2021: Metastable Failures in Distributed Systems).

package liveness

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
)

// observe records an input at now and returns the time to use for it. A long gap since the previous input is a pause.
func (t *Table) observe(now time.Time) time.Time {
	gap := now.Sub(t.last)
	if gap <= 0 {
		return t.last
	}
	if t.last = now; gap <= t.cfg.sleepGap() {
		return now
	}
	t.counters.Slept++
	t.ticked = t.ticked.Add(gap)
	for _, m := range t.order {
		t.postpone(m, func(at time.Time, _ time.Duration) time.Time { return at.Add(gap) })
		if m.arrivals != nil {
			m.arrivals.broken = true
		}
	}
	return now
}

// discountStarvation takes back a part of the time since the last Tick, such that MissedBeats intervals take Grace longer to pass.
func (t *Table) discountStarvation(now time.Time) {
	passed := now.Sub(t.ticked)
	if t.ticked = now; t.grace == 0 {
		return
	}
	slowed := func(at time.Time, interval time.Duration) time.Time {
		span := passed
		if !at.After(now) {
			span = min(span, now.Sub(at))
		}
		return at.Add(time.Duration(float64(span) * float64(t.grace) / float64(t.grace+MissedBeats*interval)))
	}
	for _, m := range t.order {
		if !t.fastPath(m) { // a refused connection is not silence
			t.postpone(m, slowed)
		}
	}
}

// postpone moves the timestamps of m. later is given each one, and the interval in which its timeout is measured.
func (t *Table) postpone(m *member, later func(at time.Time, interval time.Duration) time.Time) {
	beat := max(m.digest.BeatInterval, t.cfg.BeatInterval) // a member without beats signs no interval
	m.silentSince = later(m.silentSince, t.interval(m))
	m.suspected, m.noQuorumAt = later(m.suspected, beat), later(m.noQuorumAt, beat)
	if !m.reprieveUntil.IsZero() {
		m.reprieveUntil = later(m.reprieveUntil, t.interval(m))
	}
	if m.probe != nil {
		m.probe.began, m.probe.until = later(m.probe.began, beat), later(m.probe.until, beat)
	}
}

// MaxGrace is the maximum scheduling-lag allowance, so that a node under permanent CPU starvation still detects failures.
const MaxGrace = load.MaxGrace

// SetGrace sets the scheduling-lag allowance: the extra time, limited to 0..MaxGrace, that this node gives all members while it is
// starved of CPU. An accusation comes that much later, and the suspicion timeout is stretched by the same factor. refusedTimeout
// is not extended.
func (t *Table) SetGrace(grace time.Duration) { t.grace = min(max(grace, 0), MaxGrace) }
