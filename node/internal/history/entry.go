package history

// This file holds what a history consists of.

import (
	"cmp"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Entry is a change or a gap. Exactly one of the two is set.
type Entry struct {
	Change   *Change
	Gap      *Gap
	Position Position
}

// Position orders the entries of one topic. The zero value precedes all.
type Position struct{ Frame, Index uint64 }

func (p Position) after(q Position) bool {
	return cmp.Or(cmp.Compare(p.Frame, q.Frame), cmp.Compare(p.Index, q.Index)) > 0
}

// Change is one change of a key, as this node saw it.
type Change struct {
	Time     time.Time         // when it took effect on this node, in whole milliseconds; the same for all keys of a batch
	Kind     replica.EventKind // Put, Deleted or Lost
	Cause    replica.Cause
	Old, New Version // Old is zero if the key had no value
}

// Version is a value with the name that its writer had. The fields Root and Ext of a value from the disk are zero.
type Version struct {
	replica.Value
	Writer string // "" if it is not known
}

func isLive(v *replica.Value) bool { return v.Key != "" && !v.Deleted }

func writerOf(v *replica.Value) peer.ID { return cmp.Or(v.Author, v.Owner) }

// Gap is a period for which the history does not show what happened.
type Gap struct {
	From   time.Time // zero if it has no known beginning
	To     time.Time
	Reason Reason
}

// Reason is the cause of a Gap.
type Reason string

// With these reasons changes are missing, so no earlier state is known.
const (
	Unrecorded Reason = "unrecorded"
	Trimmed    Reason = "trimmed"
	Lost       Reason = "lost"
)

// With these reasons the states before and after the gap are known, but not those within it.
const (
	Stopped   Reason = "stopped"
	CutOff    Reason = "cut-off"
	ClockStep Reason = "clock"
)

var explanations = map[Reason]string{
	Unrecorded: "changes were not recorded",
	Trimmed:    "changes were dropped to stay within state.history_size",
	Lost:       "changes could not be stored, or their file is damaged",
	Stopped:    "this node was not running, for all or part of this time",
	CutOff:     "this node was not in contact with the other holders",
	ClockStep:  "this node's clock was set back, so these times occurred twice",
}

// TimeLayout formats the times of a history. A time in this form selects the same changes when it is given back.
const TimeLayout = "2006-01-02T15:04:05.000Z07:00"

// Explain describes the reason for people.
func (r Reason) Explain() string { return cmp.Or(explanations[r], "changes are missing") }

// String describes the gap for people.
func (g Gap) String() string {
	to := g.To.UTC().Format(TimeLayout)
	if g.From.IsZero() {
		return fmt.Sprintf("before %s, %s", to, g.Reason.Explain())
	}
	return fmt.Sprintf("from %s to %s, %s", g.From.UTC().Format(TimeLayout), to, g.Reason.Explain())
}
