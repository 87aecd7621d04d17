// This file connects a program's standard streams.

package program

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"time"
)

const (
	// keptLog is how much of the end of a program's log is kept, in bytes.
	keptLog = 1 << 10
	// lateOutput is how long output is collected after the program has exited, as from a tee that it started (guess).
	lateOutput = 500 * time.Millisecond
)

// streams are the pipes of one run. Those of os/exec would be closed after it, and a daemon that still has one would die of SIGPIPE.
type streams struct {
	childEnds      []*os.File
	input          *os.File   // nil if the program reads a file
	stdout, stderr *collector // nil if the program writes to a file; stderr also if it shares stdout
}

func (st *streams) connect(cmd *exec.Cmd, s *Spec) (err error) {
	if cmd.Stdin = s.Stdin; s.Stdin == nil {
		r, w, err := os.Pipe()
		if err != nil {
			return err
		}
		cmd.Stdin, st.input, st.childEnds = r, w, append(st.childEnds, r)
		go func() {
			_, _ = w.Write(s.Input) // a program need not read its input
			w.Close()
		}()
	}
	if cmd.Stdout, st.stdout, err = st.output(s.Stdout); err != nil {
		return err
	}
	if cmd.Stderr = cmd.Stdout; s.Stderr != s.Stdout {
		cmd.Stderr, st.stderr, err = st.output(s.Stderr)
	}
	return err
}

// output returns a file whose content goes to dst.
func (st *streams) output(dst io.Writer) (*os.File, *collector, error) {
	if f, ok := dst.(*os.File); ok {
		return f, nil, nil
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	st.childEnds = append(st.childEnds, w)
	c := &collector{pipe: r, done: make(chan struct{})}
	go c.copyTo(dst)
	return w, c, nil
}

func (st *streams) closeChildEnds() {
	for _, f := range st.childEnds {
		f.Close()
	}
}

// finish collects output for at most wait, and reports whether standard output has ended.
func (st *streams) finish(wait time.Duration) bool {
	if st.input != nil {
		st.input.Close()
	}
	deadline := time.Now().Add(wait)
	st.stderr.finish(deadline)
	return st.stdout.finish(deadline)
}

// collector reads one pipe for as long as any process has it open.
type collector struct {
	pipe  *os.File
	done  chan struct{} // closed after the last write to the destination
	ended bool
}

func (c *collector) copyTo(dst io.Writer) {
	defer c.pipe.Close()
	_, err := io.Copy(dst, c.pipe)
	c.ended = err == nil || errors.Is(err, os.ErrDeadlineExceeded) && copyPending(dst, c.pipe)
	close(c.done)
	for {
		_ = c.pipe.SetReadDeadline(time.Time{})
		if _, err := io.Copy(io.Discard, c.pipe); !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
	}
}

func (c *collector) finish(deadline time.Time) (ended bool) {
	if c == nil {
		return true
	}
	if c.pipe.SetReadDeadline(deadline) != nil { // pipes have no deadlines on Windows
		defer time.AfterFunc(time.Until(deadline), func() { c.pipe.Close() }).Stop()
	}
	<-c.done
	return c.ended
}

// limitWriter collects a program's output, and aborts the run if it grows too large.
type limitWriter struct {
	written  []byte
	limit    int
	exceeded bool
	abort    context.CancelCauseFunc
}

func (w *limitWriter) Write(p []byte) (int, error) {
	if len(w.written)+len(p) > w.limit {
		w.written, w.exceeded = append(w.written, p[:w.limit-len(w.written)]...), true
		w.abort(ErrTooLarge)
		return 0, ErrTooLarge
	}
	w.written = append(w.written, p...)
	return len(p), nil
}

// tail keeps the last keptLog bytes that are written to it.
type tail struct{ kept []byte }

func (w *tail) Write(p []byte) (int, error) {
	w.kept = append(w.kept, p[max(0, len(p)-keptLog):]...)
	w.kept = w.kept[max(0, len(w.kept)-keptLog):]
	return len(p), nil
}
