package lifetime

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file logs the values that this node gives up while a member is away, because that member may have changed the secret. For
// example:
//
//  1. Node A writes key k, and is cut off. B changes the secret, and leaves X out.
//  2. X overwrites k on A. A logs its value, and withdraws it.
//  3. A hears of the change and drops X's write. It writes the logged value again: see exclusion.go.
//
// The log is a ring of records. It is only on disk, and is erased once no member is away.

// Both are guesses.
const (
	yieldedPartBytes = 64 << 10 // at which a part takes no further commit
	maxYieldedParts  = 256
)

const yieldedRecord = "yielded/"

// yieldedValue is one line of the log.
type yieldedValue struct {
	At    int64  `json:"at"`          // unix ms
	To    []byte `json:"to,omitzero"` // the author of its successor, if it had one
	Entry []byte `json:"entry"`       // in its wire encoding
}

type yieldedLog struct {
	parts   struct{ First, Next uint64 } // the numbers of the stored parts
	tail    []byte                       // the last part, if it has room
	unsaved []byte
	erase   bool
}

func (t *topic) yieldedPart(n uint64) string { return fmt.Sprintf("yielded-%d/%s", n, t.name) }

// Committing examines a commit of the Engine or of an adoption before it is made.
func (e *Engine) Committing(c *Commit) {
	if !slices.Contains([]Purpose{Withdraw, Retract, Adopt, GiveUp}, c.Purpose) || !e.mayMissChange() || !e.hasAbsentee() {
		return
	}
	t := e.topics[c.Topic]
	for _, m := range c.Mutations {
		mine := t.state.GetOwned(e.cfg.Self, m.Key)
		if !mine.Live() {
			continue
		}
		value := yieldedValue{At: e.arrivalTime(), Entry: wire.AppendEntry(nil, mine.Entry)}
		if successor := t.state.Get(m.Key); successor.Entry != nil && successor != mine {
			author := successor.Author()
			value.To = author[:]
		}
		line, _ := json.Marshal(value) // it has no type that can fail
		t.yielded.unsaved, e.mustSave = append(append(t.yielded.unsaved, line...), '\n'), true
	}
}

func (e *Engine) hasAbsentee() bool {
	for m := range e.node.Table.All() {
		if m.Owner != e.cfg.Self && m.Status != liveness.Alive {
			return true
		}
	}
	return false
}

// expireYielded erases the logs once every member has been in contact, and so has had time to report a change.
func (e *Engine) expireYielded() {
	for _, p := range e.progress {
		if p.away {
			return
		}
	}
	for _, t := range e.sorted {
		if l := &t.yielded; l.parts.First < l.parts.Next && t.excluded.pending == nil && t.horizon.inTouch {
			l.erase = true
		}
	}
}

// saveYielded appends the new values to the stored log, and deletes the parts that are due.
func (t *topic) saveYielded(write func(record string, value []byte) error) error {
	l := &t.yielded
	if len(l.unsaved) == 0 && !l.erase {
		return nil
	}
	if l.erase {
		l.tail = nil
	}
	for ; l.parts.First < l.parts.Next && (l.erase || l.parts.Next-l.parts.First >= maxYieldedParts); l.parts.First++ {
		if err := write(t.yieldedPart(l.parts.First), nil); err != nil {
			return err
		}
	}
	if l.erase = false; len(l.unsaved) == 0 {
		l.parts.First, l.parts.Next = 0, 0
		return write(yieldedRecord+t.name, nil)
	}
	if l.tail == nil {
		l.parts.Next++
		index, _ := binary.Append(nil, binary.BigEndian, l.parts) // it has a fixed size
		if err := write(yieldedRecord+t.name, index); err != nil {
			l.parts.Next--
			return err
		}
	}
	part := append(l.tail, l.unsaved...)
	l.unsaved = nil // after a failure the commit is repeated, which logs its values again
	if err := write(t.yieldedPart(l.parts.Next-1), part); err != nil {
		return err
	}
	if l.tail = part; len(part) >= yieldedPartBytes {
		l.tail = nil
	}
	return nil
}

// yieldedSince returns the logged values from after the given time, the oldest first. It skips what it cannot read.
func (t *topic) yieldedSince(at int64) (values []yieldedValue) {
	for n := t.yielded.parts.First; n < t.yielded.parts.Next; n++ {
		part, _ := t.read(t.yieldedPart(n))
		for line := range bytes.Lines(part) {
			var value yieldedValue
			if json.Unmarshal(line, &value) == nil && value.At > at {
				values = append(values, value)
			}
		}
	}
	return values
}
