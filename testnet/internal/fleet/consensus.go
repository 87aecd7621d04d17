package fleet

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Append adds a record to the total-order log.
type Append struct {
	Request
	Payload string // unique in the history
	Token   uint64 // its fence, or 0
	Seq     uint64 // 0 if it was not acknowledged
}

// Lease is the time in which a client was entitled to rely on the history's one lock.
type Lease struct {
	Node       string
	Token      uint64
	Start, End time.Time
}

// CheckLog checks the payloads of the whole log, as a node delivered them after the last acknowledged append.
func (h *History) CheckLog(node string, log []string) error {
	var errs []error
	fail := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("the log on %s %s", node, fmt.Sprintf(format, args...)))
	}
	appends := map[string]*Append{}
	for _, a := range h.Appends {
		appends[a.Payload] = a
		if a.Seq != 0 && (a.Seq > uint64(len(log)) || log[a.Seq-1] != a.Payload) {
			fail("lacks %s, which %s acknowledged as record %d in step %d", a.Payload, a.Node, a.Seq, a.Step)
		}
	}
	var token uint64
	for i, payload := range log {
		switch a := appends[payload]; {
		case a == nil:
			fail("has %s as record %d, which is a duplicate or was never sent", payload, i+1)
		case i < len(h.Log) && h.Log[i] != payload:
			fail("has %s as record %d, which was read as %s before", payload, i+1, h.Log[i])
		case a.Token != 0 && a.Token < token:
			fail("has record %d with the stale fencing token %d, after token %d", i+1, a.Token, token)
		default:
			token = max(token, a.Token)
		}
		delete(appends, payload)
	}
	return errors.Join(errs...)
}

// CheckLeases verifies that the lock had one holder at a time, and that its tokens rose.
func (h *History) CheckLeases() error {
	leases := slices.SortedFunc(slices.Values(h.Leases), func(a, b Lease) int { return a.Start.Compare(b.Start) })
	for i := 1; i < len(leases); i++ {
		switch a, b := leases[i-1], leases[i]; {
		case b.Start.Before(a.End):
			return fmt.Errorf("%s and %s both held the lock at %s, with tokens %d and %d", a.Node, b.Node, clock(b.Start), a.Token, b.Token)
		case b.Token <= a.Token:
			return fmt.Errorf("the fencing token did not rise at %s: %s got %d after %d", clock(b.Start), b.Node, b.Token, a.Token)
		}
	}
	return nil
}
