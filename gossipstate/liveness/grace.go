package liveness

import "time"

// Every accusation is work for all members. Where they share too few cores that makes more beats late, and they accuse again: a
// storm that outlasts its cause (Bronson, Aghayev, Charapko, Zhu 2021: Metastable Failures in Distributed Systems). Ill health does
// not stop it, since each probe that is answered all the same takes some of that back. A node's own timers tell better: one that has to
// wait for the processor hears others late, and so do all that it shares the processor with. So it gives everybody time in proportion.

const (
	// lagMost is the most that one timer counts with, and lagSpan the longest time that it speaks for: a process that was stopped once
	// is not short of processor time.
	lagMost = 500 * time.Millisecond
	lagSpan = time.Second
	// The lag is a moving average with these time constants. It falls slowly, so that queues have run empty when grace ends.
	lagRise = 8 * time.Second
	lagFall = 32 * time.Second
	// lagUsual is worth no grace: a busy machine, or what one pause adds.
	lagUsual = lagMost / (lagRise / lagSpan)
	// gracePerLag is how often a beat may have to wait for the processor, behind all else that does (guess).
	gracePerLag = 128

	// MaxGrace bounds Grace, so that a node that is always short of processor time still finds the dead.
	MaxGrace = 30 * time.Second
)

// lag is how late the timers of this node go off.
type lag struct {
	mean time.Duration
	last time.Time // when the newest did
}

// Woke says that a timer that was due then has gone off now. Call it for each Tick that a timer has caused.
func (t *Table) Woke(due, now time.Time) {
	off := min(max(now.Sub(due), 0), lagMost) - t.lag.mean
	span := min(max(now.Sub(t.lag.last), 0), lagSpan)
	over := lagFall
	if off > 0 {
		over = lagRise
	}
	t.lag = lag{mean: t.lag.mean + off*span/over, last: now}
}

// Grace returns the time, 0..MaxGrace, that this node gives all others because it is short of processor time itself: 128 times what its
// timers are late by beyond 62.5 ms, on average. It ends within 70 s of its cause. The node waits so much longer before its first alarm
// and before it confirms a suspicion, and twice as much before its verdict, for what refutes takes as long again. A redial that is
// refused is reported at once, and RefusedTimeout stays.
func (t *Table) Grace() time.Duration { return min(max(t.lag.mean-lagUsual, 0)*gracePerLag, MaxGrace) }
