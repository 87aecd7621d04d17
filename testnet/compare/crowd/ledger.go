package main

// This file records when changes were made and when they arrived.

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"
)

// valueBytes is the size of a value. It begins with the number of its change.
const valueBytes = 16

// ledger times changes until all observers have them. An observer has a change once it has that value or a later one of the same key.
// It is safe for concurrent use.
type ledger struct {
	mu        sync.Mutex
	observers int
	changes   []change
	newest    map[string]int // by key
}

type change struct {
	made     time.Time
	previous int    // the change of the same key before this one; -1 if there is none
	seen     []bool // by observer
	missing  int    // observers
	took     time.Duration
}

func newLedger(observers int) *ledger { return &ledger{observers: observers, newest: map[string]int{}} }

// add records a change of key and returns its value.
func (l *ledger) add(key string, at time.Time) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	previous, changed := l.newest[key]
	if !changed {
		previous = -1
	}
	l.newest[key] = len(l.changes)
	value := make([]byte, valueBytes)
	binary.BigEndian.PutUint64(value, uint64(len(l.changes)))
	l.changes = append(l.changes, change{made: at, previous: previous, seen: make([]bool, l.observers), missing: l.observers})
	return value
}

// arrived records that observer has value.
func (l *ledger) arrived(observer int, value []byte, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for n := int(binary.BigEndian.Uint64(value)); n >= 0 && !l.changes[n].seen[observer]; n = l.changes[n].previous {
		c := &l.changes[n]
		c.seen[observer], c.missing, c.took = true, c.missing-1, at.Sub(c.made)
	}
}

func (l *ledger) len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.changes)
}

// times returns the sorted times of the changes from number first on that all observers have, and the count of the others.
func (l *ledger) times(first int) (times []time.Duration, missing int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.changes[first:] {
		if c.missing > 0 {
			missing++
		} else {
			times = append(times, c.took)
		}
	}
	slices.Sort(times)
	return times, missing
}

// madeBetween returns the sorted times of the changes that were made in [from, to) and that all observers have.
func (l *ledger) madeBetween(from, to time.Time) (times []time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.changes {
		if c.missing == 0 && !c.made.Before(from) && c.made.Before(to) {
			times = append(times, c.took)
		}
	}
	slices.Sort(times)
	return times
}

// await is like times, but first waits up to limit for the missing changes.
func (l *ledger) await(first int, limit time.Duration) (times []time.Duration, missing int) {
	for end := time.Now().Add(limit); ; time.Sleep(4 * poll) {
		if times, missing = l.times(first); missing == 0 || time.Now().After(end) {
			return times, missing
		}
	}
}
