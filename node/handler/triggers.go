// This file turns events, queries, member changes and state changes into runs of a program.

package handler

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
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

// followEvents runs the program for each event after the stored cursor. It needs no queue, because the state retains the backlog.
func (h *handler) followEvents(ctx context.Context, name string, started func()) error {
	b, err := h.o.Broadcaster(h.cfg.Topic)
	if err != nil {
		return err
	}
	if err := h.awaitReady(ctx); err != nil {
		return err
	}
	cursor := h.cursorFile()
	defer cursor.flush()
	o := live.SubscribeOptions{Name: strings.TrimPrefix(name, wildcard), Progress: true}
	if o.After, err = cursor.load(); err != nil {
		h.gap("cause", "its cursor cannot be read, so it starts again at the oldest retained event", "error", err)
		o.Replay = true
	}
	for d, err := range b.Subscribe(ctx, o) {
		if err != nil {
			return err
		}
		ran := d.Event != nil && h.admit(d.At.Author)
		switch {
		case ran:
			_, err := h.run(ctx, trigger{name: d.Event.Name, id: d.At.String(), from: d.At.Author, payload: d.Event.Payload})
			if err == errInterrupted {
				return ctx.Err() // the cursor stays before this event, so the next start repeats it
			}
		case d.Gap != nil && (h.allowed == nil || h.allowed[d.Gap.Author]):
			h.gap("cause", "events have expired, or their sender has departed or lost them", "author", d.Gap.Author, "first", d.Gap.From, "last", d.Gap.To)
		}
		cursor.advance(d, ran)
		started() // the first delivery carries only the starting point
	}
	return nil
}

// followState queues every change of a key under prefix.
func (h *handler) followState(ctx context.Context, prefix string, started func()) error {
	topic, err := h.o.Replica.Topic(h.cfg.Topic)
	if err != nil {
		return err
	}
	if err := h.awaitReady(ctx); err != nil {
		return err
	}
	snapshot := true
	for e, err := range topic.Watch(ctx, prefix) {
		switch {
		case err != nil:
			return err
		case e.Kind == replica.Synced:
			snapshot = false
			started()
		case e.Kind == replica.Lagged:
			snapshot = true
			h.gap("cause", "keys changed faster than they could be read", "missed", e.Missed)
		case snapshot || e.Kind == replica.Lost || strings.HasPrefix(e.New.Key, gossipstate.LayerPrefix):
		default:
			// A key that expires or is dropped has no new writer.
			t := trigger{name: e.New.Key, id: fmt.Sprint(cmp.Or(e.New.Clock, e.Old.Clock)), from: cmp.Or(e.New.Owner, e.Old.Owner), change: "del"}
			if e.Kind == replica.Put {
				t.change, t.payload = "put", e.New.Value
			}
			h.enqueue(t)
		}
	}
	return nil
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
func (h *handler) drain(ctx context.Context) error {
	for ctx.Err() == nil {
		if t, ok := h.queue.pop(ctx); ok {
			_, _ = h.run(ctx, t) // run has logged and counted a failure
		}
	}
	return ctx.Err()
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
