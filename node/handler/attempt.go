// This file repeats runs that did not begin or were interrupted.

package handler

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// All are guesses.
const (
	// maxInterruptions is how many runs for one trigger may be interrupted. The program itself may be what stops the node.
	maxInterruptions = 3
	// The pause after a program could not be started doubles from minBackoff to maxBackoff.
	minBackoff = 100 * time.Millisecond
	maxBackoff = 10 * time.Second
)

// mustRepeat reports whether a run with this result leaves its trigger waiting.
func mustRepeat(err error) bool { return err == errNotStarted || err == errInterrupted }

// runWithBackoff runs the program once. If it could not be started, runWithBackoff calls undo and pauses.
func (h *handler) runWithBackoff(ctx context.Context, t trigger, undo func()) error {
	_, err := h.run(ctx, t)
	if err != errNotStarted {
		h.backoff = 0
		return err
	}
	undo()
	h.backoff = min(max(2*h.backoff, minBackoff), maxBackoff)
	wait.Sleep(ctx, h.backoff)
	return err
}

// attempt runs the program for the value m of s, and records the run in j. It reports whether the trigger is finished with.
func (h *handler) attempt(ctx context.Context, j *journal, s subject, m runRecord, t trigger) bool {
	if ctx.Err() != nil {
		return false
	}
	before, running := j.get(s), m
	if running.Unfinished = 1; before.Value == m.Value {
		running.Unfinished += before.Unfinished
	}
	switch {
	case running.Unfinished > h.interruptions:
		h.abandon(t, fmt.Sprintf("the node stopped during each of %d runs", before.Unfinished))
	case strings.ContainsRune(t.name, 0):
		h.abandon(t, "an environment variable cannot contain the key's NUL byte")
	default:
		j.put(s, running)
		var syncing sync.WaitGroup
		syncing.Go(j.sync) // the program does not wait for the disk
		defer syncing.Wait()
		err := h.runWithBackoff(ctx, t, func() { j.put(s, before) })
		if mustRepeat(err) {
			return false
		}
		m.Failed = err != nil
	}
	j.put(s, m)
	return true
}

// abandon counts and logs that the program will not run for t.
func (h *handler) abandon(t trigger, cause string) {
	h.update(func(s *Status) {
		s.Abandoned++
		s.LastAbandoned = fmt.Sprintf("%s (%s): %s", t.name, t.id, cause)
	})
	h.log.Error("a handler has given up a trigger", "name", t.name, "id", t.id, "from", t.from, "cause", cause)
}
