package fleet

import (
	"errors"
	"fmt"
	"time"
)

// Watch is what one stream of a topic's keys has reported, beginning with a snapshot.
type Watch struct {
	Node, Topic string
	Changes     []KeyChange
}

// KeyChange is an event of a Watch.
type KeyChange struct {
	Time       time.Time
	Key, Value string // the value is "" if the key is gone
	Cause      string
}

// Values returns the keys that a program holds which has applied all changes.
func (w *Watch) Values() map[string]string {
	values := map[string]string{}
	for _, c := range w.Changes {
		values[c.Key] = c.Value
	}
	return values
}

// CheckWatches verifies that each watch reports the writes of a key in their order. It may skip some, but must not
// report a key as gone that was only overwritten or handed over.
func (h *History) CheckWatches() error {
	var errs []error
	for _, w := range h.Watches {
		writes, reached := h.writesByKey(w.Topic), map[string]int{}
		for _, c := range w.Changes {
			next, ok := h.advance(writes[c.Key], reached[c.Key], c)
			if !ok {
				errs = append(errs, fmt.Errorf("the watch of %s on %s wrongly reported %s as %q at %s (cause %q): %v",
					w.Topic, w.Node, c.Key, c.Value, clock(c.Time), c.Cause, writes[c.Key]))
			}
			reached[c.Key] = next
		}
	}
	return errors.Join(errs...)
}

// advance returns how many of a key's writes a watch has passed for good after c, if that was reached before. A write
// that is not binding may be undone, so it does not count.
func (h *History) advance(writes []*Write, reached int, c KeyChange) (next int, ok bool) {
	if c.Value == "" && reached == 0 {
		return 0, true
	}
	first := max(reached-1, 0)
	for i := first; i < len(writes) && !writes[i].Time.After(c.Time); i++ {
		w := writes[i]
		expired := c.Value == "" && w.expiredAt(c.Time)
		switch {
		case w.Value != c.Value && !expired:
		case h.binding(w.Request):
			return i + 1, true
		default:
			return reached, true
		}
	}
	return reached, false
}
