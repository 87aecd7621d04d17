// This file names the limits that refuse a reader, and remembers which of them were reached.

package readers

import (
	"fmt"
	"time"
)

// reachedFor is how long a limit is reported after it has refused a reader. Guess.
const reachedFor = 10 * time.Minute

// Limit is a reason to refuse a reader, or a rumor for it.
type Limit struct {
	Name         string // for the greeting on the feed stream; "" if the reader is not told
	Detail, Hint string // for the operator; "" if the reader itself is at fault
}

// The limits.
var (
	LimitReaders = &Limit{
		Name:   "readers",
		Detail: "the limit network.max_readers is reached",
		Hint:   "raise network.max_readers, or serve the topic from more members",
	}
	LimitSubnet = &Limit{
		Name:   "subnet",
		Detail: fmt.Sprintf("the limit of %d readers from one subnet or through one relay is reached", maxPerSubnet),
		Hint:   "serve the topic from more members, or let the programs of that site read from one local node",
	}
	LimitCircuits = &Limit{
		Detail: fmt.Sprintf("the limit of %d readers that this relay connects to one member is reached", maxCircuits),
		Hint:   "run 'p2pnode topics join TOPIC' on this relay, or on another member with a public address",
	}
	LimitRate = &Limit{
		Detail: "changes were dropped, because they exceed network.reader_rate; followers fetch them later, but plain subscribers do not",
		Hint:   "raise network.reader_rate, or serve the topic from more members",
	}
	LimitStreams = &Limit{}
)

// NoteReached records that l has refused a reader, and reports whether the operator should hear of it. That is not so
// if the pool is configured to have no readers.
func (p *Pool) NoteReached(l *Limit) (report bool) {
	if l.Detail == "" || p.max == 0 {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reachedAt[l] = time.Now()
	return true
}

// Reached returns the limits that have lately refused a reader.
func (p *Pool) Reached() (all []*Limit) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range []*Limit{LimitReaders, LimitSubnet, LimitCircuits, LimitRate} {
		if at, ok := p.reachedAt[l]; ok && time.Since(at) < reachedFor {
			all = append(all, l)
		}
	}
	return all
}
