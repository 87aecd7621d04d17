package fleet

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Write sets or deletes a shared key. A client writes a key only on a node that shows the key's previous write, so the writes of one
// key supersede each other in the order of the history.
type Write struct {
	Request
	Topic, Key string
	Value      string    // unique in the history; "" deletes the key
	Expires    time.Time // zero: never; if the write was not acknowledged, the earliest possible time
}

func (w *Write) String() string {
	what := "set to " + w.Value
	if w.Value == "" {
		what = "deleted"
	}
	if !w.Expires.IsZero() {
		what += " until " + clock(w.Expires)
	}
	return fmt.Sprintf("(%s by %s in step %d at %s, %s)", what, w.Node, w.Step, clock(w.Time), w.Ack)
}

// KeyRead is a listing of a topic's keys on one node.
type KeyRead struct {
	Node, Topic string
	Settled     time.Time // the node must reflect all writes and expiries before this time, and may reflect later ones
	End         time.Time // when the response arrived
	Values      map[string]string
}

// CheckKeys reports each key of r that is lost, outdated, back after its deletion or expiry, or was never written.
func (h *History) CheckKeys(r KeyRead) error {
	writes := map[string][]*Write{}
	for key := range r.Values {
		writes[key] = nil
	}
	for _, w := range h.Writes {
		if w.Topic == r.Topic {
			writes[w.Key] = append(writes[w.Key], w)
		}
	}
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(writes)) {
		switch value := r.Values[key]; {
		case h.explains(writes[key], r, value):
		case value == "":
			errs = append(errs, fmt.Errorf("%s lacks key %s on topic %s: %v", r.Node, key, r.Topic, writes[key]))
		default:
			errs = append(errs, fmt.Errorf("%s has the wrong value %s for key %s on topic %s: %v", r.Node, value, key, r.Topic, writes[key]))
		}
	}
	return errors.Join(errs...)
}

// explains reports whether value is the result of the last write that r must reflect, or of a later one.
func (h *History) explains(writes []*Write, r KeyRead, value string) bool {
	for _, w := range slices.Backward(writes) {
		expiredAt := func(t time.Time) bool { return !w.Expires.IsZero() && w.Expires.Before(t) }
		settled := w.Time.Before(r.Settled)
		switch {
		case value == w.Value:
			return w.Ack == Unknown || !expiredAt(r.Settled)
		case value == "" && expiredAt(r.End):
			return true
		case value == "" && !settled:
			return true // the withdrawal of the old value can overtake the new value; see docs/keys.md
		case settled && h.binding(w.Request):
			return false
		}
	}
	return value == ""
}
