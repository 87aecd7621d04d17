// This file selects a handler's source of triggers, and turns queries and member changes into runs of a program.

package handler

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node/query"
)

// trigger is the input of one run.
type trigger struct {
	name    string // the event, query, status or key
	id      string
	from    peer.ID
	change  string // of a key: put or del; otherwise ""
	payload []byte
}

// follow receives the handler's triggers until ctx ends. It calls started once it will miss none.
func (h *handler) follow(ctx context.Context, started func()) error {
	switch kind, filter := h.cfg.trigger(); kind {
	case onBroadcast:
		return h.followEvents(ctx, filter, started)
	case onState:
		return h.followState(ctx, filter, started)
	case onMember:
		defer background(ctx, h.drain)()
		started() // the watch begins before the replica is ready
		return h.followMembers(ctx, filter)
	}
	return nil // the query service calls answer
}

// awaitReady waits until the replica has had its first sync. What it holds by then triggers no new handler.
func (h *handler) awaitReady(ctx context.Context) error {
	select {
	case <-h.o.Replica.Ready():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// memberChange is the standard input of a member handler.
type memberChange struct {
	ID       string `json:"id"`
	Name     string `json:"name"`
	Status   string `json:"status"`
	Previous string `json:"previous"` // "" for a new member
	Reason   string `json:"reason"`
}

// followMembers queues every change of another member to the given status.
func (h *handler) followMembers(ctx context.Context, status string) error {
	for t, err := range h.o.Replica.WatchMembers(ctx) {
		if err != nil {
			return err
		}
		switch {
		case t.Initial: // it happened before this node started
		case t.ID == "":
			h.gap("cause", "members changed faster than they could be read")
		case t.ID != h.o.Replica.Host().ID() && (status == wildcard || status == t.To):
			payload, _ := json.Marshal(memberChange{t.ID.String(), t.Name, t.To, t.From, t.Reason}) // strings always encode
			h.enqueue(trigger{name: t.To, id: t.ID.String(), from: t.ID, payload: append(payload, '\n')})
		}
	}
	return nil
}

// enqueue queues a trigger if its peer is allowed.
func (h *handler) enqueue(t trigger) {
	if h.admit(t.from) && h.queue.push(t) {
		h.update(func(s *Status) { s.Dropped++ })
		h.log.Warn("a handler has too many waiting triggers; the oldest was dropped", "limit", maxWaiting)
	}
}

// drain runs the queued triggers until ctx ends.
func (h *handler) drain(ctx context.Context) {
	for ctx.Err() == nil {
		t, waiting := h.queue.pop(ctx)
		for waiting && ctx.Err() == nil {
			waiting = mustRepeat(h.runWithBackoff(ctx, t, func() {}))
		}
	}
}

// answer is the responder of a query handler. The query service bounds the calls that wait here.
func (h *handler) answer(ctx context.Context, r query.Request) ([]byte, error) {
	if !h.admit(r.From) {
		return nil, fmt.Errorf("%w: the handler's from does not list %s", query.ErrDenied, r.From)
	}
	h.update(func(s *Status) { s.Waiting++ })
	select {
	case h.turn <- struct{}{}:
		defer func() { <-h.turn }()
	case <-ctx.Done():
	}
	h.update(func(s *Status) { s.Waiting-- })
	if ctx.Err() != nil {
		return nil, query.ErrBusy
	}
	return h.run(ctx, trigger{name: r.Name, id: fmt.Sprintf("%016x", r.ID), from: r.From, payload: r.Payload})
}
