// This file decides how many messages a second a steady writer sends.

package policy

import (
	"math"
	"time"
)

// All are guesses.
const (
	// topicRate is the number of messages a second that a topic's owners share, before each falls back to RumorRate. It is below
	// NewOwnerPushes, since they may all be new.
	topicRate = 300
	// roomyQueue is the longest queueing delay of links that have room for more messages.
	roomyQueue = 15 * time.Millisecond
	// RoomyDelay is the longest delay that one link or one acknowledgement may have.
	RoomyDelay = 2 * roomyQueue
	// minCrowded is the first Crowding of an owner's own links, and maxCrowded the longest of any.
	minCrowded = 10 * time.Second
	maxCrowded = 10 * time.Minute
	// steadyFrom is the number of messages a second that an owner does not reach with batches.
	steadyFrom = RumorRate * 5 / 4
)

// Crowding records that links have had no room for single changes. Batches then drain the queues, so only another attempt can show
// whether there is room now. The time until then doubles with each attempt that fails soon. The zero value has room.
type Crowding struct {
	until  time.Time
	length time.Duration
}

// Note records a queue. least is the time until the first attempt.
func (c *Crowding) Note(least time.Duration, now time.Time) {
	switch {
	case c.Lasts(now):
		return
	case now.Sub(c.until) > c.length:
		c.length = least
	default:
		c.length = min(2*c.length, maxCrowded)
	}
	c.until = now.Add(c.length)
}

// Lasts reports whether it is too early for another attempt.
func (c *Crowding) Lasts(now time.Time) bool { return now.Before(c.until) }

// frequency counts events a second. It decays with a time constant of one second.
type frequency struct {
	value    float64
	measured time.Time
}

// add brings the frequency up to date, adds some events to it and returns it.
func (f *frequency) add(events float64, now time.Time) float64 {
	if now.After(f.measured) {
		f.value, f.measured = f.value*math.Exp(-now.Sub(f.measured).Seconds()), now
	}
	f.value += events
	return f.value
}

// Window returns this node's batching window, from SteadyEvery to PublishEvery, for its next message. Frames spend the time
// queueing in queues on average, and the latest acknowledgements are late by the time late.
func (p *Pacer) Window(queueing, late time.Duration, now time.Time) time.Duration {
	p.countMessage(&p.sent, now)
	if queueing > roomyQueue && p.HasSteadyWriter(now) {
		p.crowding.Note(minCrowded, now)
	}
	switch {
	case p.crowding.Lasts(now):
		return PublishEvery
	case late > RoomyDelay: // the average follows too late to keep a queue short
		return PublishEvery
	}
	return p.LeastWindow(now)
}

// LeastWindow is like Window, for links that have room.
func (p *Pacer) LeastWindow(now time.Time) time.Duration {
	if p.meter.Lag(now) > 0 {
		return PublishEvery
	}
	leftByOthers := topicRate - p.messages.add(0, now)
	// Above SteadyRate some changes must wait anyway. The faster they come, the more the writer needs the CPU time of the messages.
	byCommits := SteadyRate * SteadyRate / max(p.commits.add(0, now), SteadyRate)
	return time.Duration(float64(time.Second) / max(min(leftByOthers, byCommits), RumorRate))
}

// countMessage adds a message to those of one owner.
func (p *Pacer) countMessage(ofOwner *frequency, now time.Time) {
	if ofOwner.add(1, now) > steadyFrom {
		p.steadyAt = now
	}
}

// HasSteadyWriter reports whether an owner has just sent more messages than it would with batches.
func (p *Pacer) HasSteadyWriter(now time.Time) bool { return now.Sub(p.steadyAt) < 2*time.Second }
