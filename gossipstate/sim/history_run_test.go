package sim

// This file runs the operations of a history on a fleet.

import (
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
)

type historyRun struct {
	*fleet
	applied keyHistory
}

type historyResult struct {
	history   keyHistory      // the operations that applied, up to the violation, and its kind
	violation *violationError // nil if the history passed
	key       string          // that the violation concerns, if any
	trace     uint64
	excuses   excuseCounts
}

// replayHistory runs h. prepare may be nil.
func replayHistory(h keyHistory, prepare func(*fleet)) historyResult {
	r := startRun(h.historySetup, prepare)
	r.applied.comments = h.comments
	for _, o := range h.operations {
		r.do(o)
	}
	return r.result()
}

func startRun(setup historySetup, prepare func(*fleet)) *historyRun {
	r := &historyRun{fleet: fleetOf(setup), applied: keyHistory{historySetup: setup}}
	if prepare != nil {
		prepare(r.fleet)
	}
	r.form()
	return r
}

// do carries out o and records it, unless it does not apply or the run has failed. A panic becomes a violation, so
// that its history is printed and shrunk too.
func (r *historyRun) do(o operation) {
	if r.s.violation != nil {
		return
	}
	defer func() {
		if cause := recover(); cause != nil {
			r.applied.operations = append(r.applied.operations, o)
			r.s.fail("panic: %v\n%s", cause, debug.Stack())
		}
	}()
	if r.apply(o) {
		if slices.Contains(removesDisk, o.name) {
			r.excuseLostRules()
		}
		r.applied.operations = append(r.applied.operations, o)
	}
}

func (r *historyRun) apply(o operation) bool {
	kind := kindOfOperation(o.name)
	if len(o.nodes) == 0 {
		return kind.apply(r.fleet, nil, o)
	}
	if o.nodes[0] >= len(r.s.nodes) {
		return false
	}
	n := r.s.nodes[o.nodes[0]]
	if !kind.anyNode && !slices.Contains(r.machines, n) {
		return false
	}
	return kind.apply(r.fleet, n, o)
}

func (r *historyRun) result() historyResult {
	result := historyResult{
		history: r.applied, violation: r.s.violation, key: r.failedKey,
		trace: r.s.Trace(), excuses: r.countExcuses(),
	}
	result.history.fails, result.history.exceptions = r.failedKind, r.rare
	if v := result.violation; v != nil && r.failedKind == "" {
		result.history.fails = kindOfInvariant(v.What)
		v.What += "\n" + strings.Join(r.logOf(""), "\n")
	}
	return result
}

// kindOfInvariant names a violation that the simulator itself found, by the words of its first line that have no digit.
func kindOfInvariant(what string) violationKind {
	line, _, _ := strings.Cut(what, "\n")
	hasDigit := func(word string) bool { return strings.ContainsAny(word, "0123456789") }
	return violationKind(strings.Join(slices.DeleteFunc(strings.Fields(line), hasDigit), " "))
}

// report describes a failure.
func (r historyResult) report() string {
	return fmt.Sprintln(r.violation) + "\n" + r.history.String()
}
