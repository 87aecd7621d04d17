// This file holds the sequential models, and checks a history against them.

package linearize

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/anishathalye/porcupine"
)

type kind int

const (
	appendOp kind = iota
	grantOp
	releaseOp
	holderOp
)

// operation is a call together with its result.
type operation struct {
	kind    kind
	payload string
	token   uint64 // of an append, 0 if it has no fence
	seq     uint64 // of an append, 0 if the fence refused it
	unknown bool   // the call failed
}

// logModel numbers appends one by one. Its state is the last number.
var logModel = porcupine.Model{
	Init: func() any { return uint64(0) },
	Step: func(state, input, _ any) (bool, any) {
		seq := input.(operation).seq
		return seq == state.(uint64)+1, seq
	},
}

// register is the state of a lock, and of a register that accepts writes only from the lock's holder.
type register struct {
	token uint64 // of the last grant
	held  bool
	seq   uint64 // of the last write
}

// registerModel lets a session expire at any time, and a grant go to a client that never learns of it. It never lets a token return.
var registerModel = porcupine.Model{
	Init: func() any { return register{} },
	Step: func(state, input, _ any) (bool, any) {
		r, op := state.(register), input.(operation)
		holds := r.held && r.token == op.token
		switch {
		case op.kind == appendOp && op.seq != 0:
			return holds && op.seq > r.seq, register{r.token, true, op.seq}
		case op.kind == appendOp, op.kind == releaseOp:
			return true, register{r.token, r.held && !holds, r.seq}
		case op.token == 0: // the lock was seen free
			return true, register{r.token, false, r.seq}
		}
		return holds || op.token > r.token, register{op.token, true, r.seq}
	},
}

// Check verifies a history after its clients have stopped. log holds the payloads of all records, read after the last one was
// committed. The error names every check that failed.
func (h *History) Check(log []string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	ops, err := resolve(h.ops, log)
	failures := []error{err, checkLeases(h.leases)}
	if !porcupine.CheckOperations(logModel, only(ops, func(op operation) bool { return op.seq != 0 })) {
		failures = append(failures, errors.New("the appends are not linearizable"))
	}
	if !porcupine.CheckOperations(registerModel, only(ops, func(op operation) bool { return op.kind != appendOp || op.token != 0 })) {
		failures = append(failures, errors.New("the fenced register is not linearizable"))
	}
	return errors.Join(failures...)
}

func only(ops []porcupine.Operation, keep func(operation) bool) []porcupine.Operation {
	return slices.DeleteFunc(slices.Clone(ops), func(o porcupine.Operation) bool { return !keep(o.Input.(operation)) })
}

// resolve compares the appends with the log. One whose outcome is unknown gets its number from the log, or is dropped if it is not
// there. The error describes the first difference.
func resolve(ops []porcupine.Operation, log []string) (resolved []porcupine.Operation, err error) {
	seqs := map[string]uint64{}
	for i, payload := range log {
		if seq := seqs[payload]; seq != 0 {
			err = cmp.Or(err, fmt.Errorf("%s is in the log twice, as records %d and %d", payload, seq, i+1))
		}
		seqs[payload] = uint64(i + 1)
	}
	for _, o := range ops {
		switch op := o.Input.(operation); {
		case op.kind != appendOp:
		case op.unknown && seqs[op.payload] == 0:
			continue
		case op.unknown:
			op.seq = seqs[op.payload]
			o.Input = op
		case op.seq != seqs[op.payload]:
			err = cmp.Or(err, fmt.Errorf("%s was acknowledged as record %d, but is record %d of the log (0: none)", op.payload, op.seq, seqs[op.payload]))
		}
		resolved = append(resolved, o)
	}
	return resolved, err
}

// checkLeases verifies that no lease starts before all leases with smaller tokens have ended.
func checkLeases(leases []interval) error {
	slices.SortFunc(leases, func(a, b interval) int { return cmp.Compare(a.token, b.token) })
	var latest interval
	for _, l := range leases {
		if l.start.Before(latest.end) {
			return fmt.Errorf("the leases with the tokens %d and %d overlap by %s", latest.token, l.token, latest.end.Sub(l.start))
		}
		if l.end.After(latest.end) {
			latest = l
		}
	}
	return nil
}
