// This file describes a recovered panic.

package callback

import (
	"fmt"
	"path"
	"runtime"
	"strings"
)

const maxFrames = 64

// PanicError means that a function has panicked.
type PanicError struct {
	Value any
	At    string // the base name of the file, and the line
	Stack string // two lines for each frame, beginning with the one that panicked
}

func (e *PanicError) Error() string {
	return fmt.Sprintf("the function panicked at %s: %v", e.At, e.Value)
}

// newPanicError must be called while the deferred functions of the panic run. It leaves out the frames of the recovery
// and of the runtime, because reports have room for only a few.
func newPanicError(value any) *PanicError {
	e, counters := &PanicError{Value: value}, make([]uintptr, maxFrames)
	frames := runtime.CallersFrames(counters[:runtime.Callers(0, counters)])
	var stack strings.Builder
	for more, recovering := true, true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		if f.Function == "runtime.gopanic" {
			recovering = false
		}
		if recovering || inRuntime(f) {
			continue
		}
		if e.At == "" {
			e.At = fmt.Sprintf("%s:%d", path.Base(f.File), f.Line)
		}
		fmt.Fprintf(&stack, "%s\n\t%s:%d\n", f.Function, f.File, f.Line)
	}
	e.Stack = stack.String()
	return e
}

func inRuntime(f runtime.Frame) bool {
	return strings.HasPrefix(f.Function, "runtime.") || strings.HasPrefix(f.Function, "internal/runtime/")
}
