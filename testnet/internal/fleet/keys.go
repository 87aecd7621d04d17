package fleet

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Write sets or deletes a shared key. A client writes a key only on a node that shows the key's previous write, or
// with a wait after that write is settled. The writes of one key thus supersede each other in the history's order.
type Write struct {
	Request
	Topic, Key string
	Value      string    // unique in the history; "" deletes the key
	Expires    time.Time // zero: never; if the write was not acknowledged, the earliest possible time
	Batch      int       // the same for the writes of one batch; 0 for a single write
}

func (w *Write) expiredAt(t time.Time) bool { return !w.Expires.IsZero() && w.Expires.Before(t) }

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

func (h *History) writesByKey(topic string) map[string][]*Write {
	writes := map[string][]*Write{}
	for _, w := range h.Writes {
		if w.Topic == topic {
			writes[w.Key] = append(writes[w.Key], w)
		}
	}
	return writes
}

// shownBatches returns the batches of which r has a value. A node that has never been settled is still
// receiving one writer's keys after another's, so it has none.
func (h *History) shownBatches(r KeyRead) map[int]bool {
	shown := map[int]bool{}
	if r.Settled.IsZero() {
		return shown
	}
	for _, w := range h.Writes {
		if w.Batch != 0 && w.Value != "" && r.Values[w.Key] == w.Value {
			shown[w.Batch] = true
		}
	}
	return shown
}

// CheckKeys reports each key of r that is lost, outdated, back after its deletion or expiry, missing from a batch
// that r shows, or was never written.
func (h *History) CheckKeys(r KeyRead) error {
	writes, batches := h.writesByKey(r.Topic), h.shownBatches(r)
	for key := range r.Values {
		if _, written := writes[key]; !written {
			writes[key] = nil
		}
	}
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(writes)) {
		switch value := r.Values[key]; {
		case h.explains(writes[key], r, value, batches):
		case value == "":
			errs = append(errs, fmt.Errorf("%s lacks key %s on topic %s: %v", r.Node, key, r.Topic, writes[key]))
		default:
			errs = append(errs, fmt.Errorf("%s has the wrong value %s for key %s on topic %s: %v", r.Node, value, key, r.Topic, writes[key]))
		}
	}
	return errors.Join(errs...)
}

// explains reports whether value is the result of the last write that r must reflect, or of a later one.
func (h *History) explains(writes []*Write, r KeyRead, value string, batches map[int]bool) bool {
	for _, w := range slices.Backward(writes) {
		settled := w.Time.Before(r.Settled)
		switch {
		case value == w.Value:
			return w.Ack == Unknown || !w.expiredAt(r.Settled)
		case value == "" && w.expiredAt(r.End):
			return true
		case batches[w.Batch]:
			return false
		case settled && h.binding(w.Request):
			return false
		}
	}
	return value == ""
}
