package api

// This file holds the route that lists handlers, and its client. No route changes them: that would let a token run any program.

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/node/handler"
)

// HandlerStatus is a handler's configuration, and what it has done since the node started.
type HandlerStatus struct {
	Name    string   `json:"name"`
	On      string   `json:"on"`
	Topic   string   `json:"topic,omitempty" doc:"the topic of a broadcast or state handler"`
	Program string   `json:"program" doc:"the first item of its command; the arguments are not shown, because they may hold secrets"`
	From    []string `json:"from" doc:"the peers that may trigger it besides this node, or * for anybody"`
	Timeout float64  `json:"timeout_seconds"`

	Running bool `json:"running" doc:"its program is running now"`
	Waiting int  `json:"waiting" doc:"triggers that wait for it; the backlog of a broadcast handler is not counted"`

	Succeeded Uint64 `json:"succeeded" doc:"runs that exited with status 0"`
	Failed    Uint64 `json:"failed" doc:"runs that could not start, exited with another status, or gave too large an answer"`
	TimedOut  Uint64 `json:"timed_out" doc:"runs that were stopped at the handler's or the asker's timeout"`
	Denied    Uint64 `json:"denied" doc:"triggers from peers that are not allowed"`
	Dropped   Uint64 `json:"dropped" doc:"triggers that were dropped because too many were waiting"`
	Gaps      Uint64 `json:"gaps" doc:"times that events or changes were lost before they reached it"`

	LastRun   Time   `json:"last_run" doc:"when the latest run ended; null if there was none"`
	LastError string `json:"last_error,omitempty" doc:"why that run failed, followed by the end of the program's output"`

	Abandoned     Uint64 `json:"abandoned" doc:"triggers that were given up, usually because their runs kept being interrupted"`
	LastAbandoned string `json:"last_abandoned,omitempty" doc:"the latest of them, and the cause"`
}

func (s *Server) registerHandlers(api huma.API) {
	route(api, operation(api, http.MethodGet, "/v1/handlers", "handlers", "List the configured handlers and their counters"),
		func(context.Context, *struct{}) (*output[Page[HandlerStatus]], error) {
			return &output[Page[HandlerStatus]]{Page[HandlerStatus]{Items: list(s.node.Handlers(), handlerStatusOf)}}, nil
		})
}

func handlerStatusOf(h handler.Status) HandlerStatus {
	return HandlerStatus{
		Name: h.Name, On: h.On, Topic: h.Topic, Program: h.Command[0], From: append([]string{}, h.From...), Timeout: h.Timeout.Seconds(),
		Running: h.Running, Waiting: h.Waiting, Succeeded: Uint64(h.Succeeded), Failed: Uint64(h.Failed), TimedOut: Uint64(h.TimedOut),
		Denied: Uint64(h.Denied), Dropped: Uint64(h.Dropped), Gaps: Uint64(h.Gaps), LastRun: stamp(h.LastRun), LastError: h.LastError,
		Abandoned: Uint64(h.Abandoned), LastAbandoned: h.LastAbandoned,
	}
}
