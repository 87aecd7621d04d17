// This file models the CPU of a node, and feeds its load meter.

package sim

import "time"

// cpuModel holds the processing times of a node. With the zero value, which every node has at first, processing takes no time.
type cpuModel struct {
	Event     time.Duration // handling one message, or sending one beat frame
	Signature time.Duration // making or verifying one; about 60 us on an idle core
	Entry     time.Duration // writing or applying one
}

// runQueue holds the work that waits for the CPU of a process.
type runQueue struct {
	busyUntil time.Duration
	waiting   []event       // oldest first
	waited    time.Duration // by the work that ran last
}

// spend keeps the CPU busy with some signatures and entries.
func (p *process) spend(signatures, entries int) {
	c := &p.node.costs
	p.cpu.busyUntil = max(p.cpu.busyUntil, p.s.clock) + time.Duration(signatures)*c.Signature + time.Duration(entries)*c.Entry
}

// schedule runs do now if the CPU is free, and queues it otherwise.
func (p *process) schedule(do func()) {
	q := &p.cpu
	if len(q.waiting) == 0 && q.busyUntil <= p.s.clock {
		q.waited, q.busyUntil = 0, p.s.clock+p.node.costs.Event
		do()
	} else if q.waiting = append(q.waiting, event{at: p.s.clock, do: do}); len(q.waiting) == 1 {
		p.runAt(q.busyUntil, p.runNext)
	}
}

// runNext runs the oldest waiting work.
func (p *process) runNext() {
	q := &p.cpu
	q.waited, q.busyUntil = p.s.clock-q.waiting[0].at, max(q.busyUntil, p.s.clock)+p.node.costs.Event
	q.waiting[0].do()
	if q.waiting = q.waiting[1:]; len(q.waiting) > 0 {
		p.runAt(q.busyUntil, p.runNext)
	}
}

// queued returns how long the oldest waiting work has waited.
func (p *process) queued() time.Duration {
	if len(p.cpu.waiting) == 0 {
		return 0
	}
	return p.s.clock - p.cpu.waiting[0].at
}

// runAt runs do at the given time, ahead of any waiting work.
func (p *process) runAt(at time.Duration, do func()) {
	p.s.seq++
	p.s.queue.push(event{at: at, seq: p.s.seq, to: p, do: do, first: true})
}
