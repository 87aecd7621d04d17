package liveness

import "time"

// Every accusation is work for all members. Where they share too few cores that makes more beats late, and they accuse again: a
// storm that outlasts its cause (Bronson, Aghayev, Charapko, Zhu 2021: Metastable Failures in Distributed Systems). Ill health does
// not stop it, since each probe that is answered all the same takes some of that back. A node's own timers tell better: one that has to
// wait for the processor hears others late, and so do all that it shares the processor with. So it gives everybody time in proportion.

const (
	// lagMost is the most that one timer counts with: a process that was stopped once is not short of processor time.
	lagMost = 500 * time.Millisecond
	// The lag is smoothed as TCP's round trip is, over so many timers. It falls slowly, so that queues have run empty when grace ends.
	lagRise = 8
	lagFall = 64
	// lagUsual is worth no grace: a busy machine, or one pause.
	lagUsual = lagMost / lagRise
	// gracePerLag is how often a beat may have to wait for the processor, behind all else that does (guess).
	gracePerLag = 128

	// MaxGrace bounds Grace, so that a node that is always short of processor time still finds the dead.
	MaxGrace = 30 * time.Second
)

// Woke says how late a timer of this node went off; 0 or less: on time. Call it for each Tick that a timer has caused.
func (t *Table) Woke(late time.Duration) {
	off := min(max(late, 0), lagMost) - t.lag
	if off > 0 {
		t.lag += off / lagRise
	} else {
		t.lag += off / lagFall
	}
}

// Grace returns the time, 0..MaxGrace, that this node gives all others because it is short of processor time itself: 128 times what its
// timers are late by beyond 62.5 ms, smoothed. It waits so much longer before its first alarm and before it confirms a suspicion, and twice
// as much before its verdict, for what refutes takes as long again. Who is refused by a port says so at once, and RefusedTimeout stays.
func (t *Table) Grace() time.Duration { return min(max(t.lag-lagUsual, 0)*gracePerLag, MaxGrace) }
