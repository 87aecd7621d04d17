package replica

import "time"

// A process that sleeps costs nothing, and every time that it wakes costs more than what it then does: some 100 us of a core, most
// of it the scheduler's, and twice that when a timer wakes it. So what can happen together does. While nothing happens the table
// has one timer, and that is due with this node's own beats; they are due at whole multiples of the interval by the clock, so with
// good clocks the neighbours' come then too: see renewChain. Of two neighbours only one begins, and the other one's beat
// is the answer: see answer.

const (
	// tickEvery is how often the table looks at what is due while something is: pulls, syncs, silence. The hold of a gap is one
	// tick.
	tickEvery = 100 * time.Millisecond
	// tickIdle is how often it looks at the least: two thirds of the longest pause that the failure detector does not take for this
	// process's own sleep.
	tickIdle = 700 * time.Millisecond

	// beatEarly is how long before it is due a beat may go out, when there is a frame to go with.
	beatEarly = 25 * time.Millisecond
	// inStep is how long after this node's beats are due those of a neighbour may come to be answered by them.
	inStep = 100 * time.Millisecond
)

// nextTick is when the table has to look at what is due, if no command changes that.
func (t *table) nextTick(now time.Time) time.Time {
	due := t.nextRound(now)
	by := func(at time.Time) {
		if soon := now.Add(tickEvery); at.Before(soon) {
			at = soon
		}
		if at.Before(due) {
			due = at
		}
	}
	if len(t.pulls) > 0 || t.dials.Running() > 0 || now.Before(t.nextAccuse) {
		by(now)
	}
	if !t.r.follows {
		by(t.live.Due())
	}
	for _, l := range t.links {
		if !l.syncAt.IsZero() && l.speaks && !l.syncing {
			by(l.syncAt)
		}
		if b := l.beats; b != nil && b.knocks(now) {
			by(b.heard.Add(b.knockAfter()))
		}
	}
	return due
}

// nextRound is when the next own beat is due, or a whole part of the interval before it when that is too long to sleep.
func (t *table) nextRound(now time.Time) time.Time {
	if t.me.interval == 0 {
		return now.Add(tickIdle)
	}
	parts := (t.me.interval + tickIdle - 1) / tickIdle
	pause := t.me.interval / parts
	return now.Add(pause - now.Sub(t.me.t0)%pause)
}

// speak has the own beat that is due go out to the neighbours, but for those that are about to be answered.
func (t *table) speak(now time.Time) {
	for _, l := range t.links {
		b := l.beats
		if b == nil || b.due.IsZero() || now.Before(b.due) || b.answered && now.Sub(b.due) < t.me.interval/2 {
			continue
		}
		b.answered = false
		b.wake()
	}
}

// answer has this node's beat go out at once when that of a neighbour has come, if both are due at about the same time: then the
// acknowledgement goes with it, for which QUIC and TCP wait 25 ms and more. Only the larger owner answers, or both would wait for
// the other.
func (t *table) answer(l *link, now time.Time) {
	b := l.beats
	if t.r.self.Compare(l.owner) < 0 || b.interval != t.me.interval || b.due.IsZero() {
		return
	}
	b.answered = now.Add(beatEarly).Sub(t.me.t0)%t.me.interval < beatEarly+inStep
	if b.answered && !now.Add(beatEarly).Before(b.due) {
		b.wake()
	}
}

// wake has a frame go out at once.
func (b *beatLink) wake() {
	select {
	case b.hurry <- struct{}{}:
	default: // one is about to
	}
}
