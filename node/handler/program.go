// This file runs a handler's program.

package handler

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/node/program"
	"github.com/p2pnode/p2pnode/node/query"
)

// The errors of a run. An asker gets their text, so they contain neither paths nor output.
var (
	errInterrupted = errors.New("the handler was stopped because the member is shutting down")
	errTimedOut    = errors.New("the handler did not finish in time")
	errNotStarted  = errors.New("the handler's program could not be started")
	errTooLarge    = fmt.Errorf("the handler wrote more than %d bytes to standard output", query.MaxPayload)
)

// run runs the program for one trigger, and logs and counts the result. For a query it returns the answer.
func (h *handler) run(ctx context.Context, t trigger) ([]byte, error) {
	h.update(func(s *Status) { s.Running = true })
	began := time.Now()
	answer, output, err := h.execute(ctx, t)
	h.update(func(s *Status) {
		s.Running = false
		switch err {
		case errInterrupted:
			return
		case nil:
			s.Succeeded++
		case errTimedOut:
			s.TimedOut++
		default:
			s.Failed++
		}
		s.LastRun, s.LastError = time.Now(), ""
		if err != nil {
			s.LastError = strings.TrimSuffix(err.Error()+": "+output, ": ")
		}
	})
	attrs := []any{"name", t.name, "id", t.id, "from", t.from, "took", time.Since(began), "output", output}
	switch err {
	case nil:
		h.log.Debug("a handler ran", attrs...)
	case errInterrupted:
		h.log.Info("a handler was interrupted by a shutdown or reload", attrs...)
	default:
		h.log.Warn("a handler failed", append(attrs, "error", err)...)
	}
	return answer, err
}

// execute runs the program. output is the end of what it wrote besides an answer, or the reason why it did not start.
func (h *handler) execute(ctx context.Context, t trigger) (answer []byte, output string, err error) {
	kind, _ := h.cfg.trigger()
	current := h.settings.Load()
	spec := program.Spec{Command: current.Command, Dir: h.o.DataDir, Env: h.environment(kind, t), Input: t.payload, Timeout: current.Timeout}
	spec.ShutdownWait = h.shutdownWait
	if kind == onQuery {
		spec.MaxOutput = query.MaxPayload
	}
	answer, output, err = program.Run(ctx, spec)
	switch err {
	case nil:
	case program.ErrInterrupted:
		err = errInterrupted
	case program.ErrTimedOut:
		err = errTimedOut
	case program.ErrNotStarted:
		err = errNotStarted
	case program.ErrTooLarge:
		err = errTooLarge
	default:
		err = fmt.Errorf("the handler %w", err)
	}
	return answer, output, err
}

func (h *handler) environment(kind string, t trigger) []string {
	env := program.EventEnv(kind, t.name, t.id, t.from.String())
	switch kind {
	case onState:
		env = program.StateEnv(t.change, t.name, t.id, t.from.String())
	case onMember:
		var c memberChange
		_ = json.Unmarshal(t.payload, &c) // this package has encoded it
		env = program.MemberEnv(c.ID, c.Name, c.Status, c.Previous)
	}
	return append(env, "P2PNODE_HOME="+h.o.DataDir)
}
