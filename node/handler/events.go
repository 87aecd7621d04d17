// This file runs a handler for broadcast events.

package handler

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
)

// followEvents runs the program for each event after the stored cursor. It needs no queue, because the state retains the backlog.
func (h *handler) followEvents(ctx context.Context, name string, started func()) error {
	b, err := h.o.Broadcaster(h.cfg.Topic)
	if err != nil {
		return err
	}
	topic, err := h.o.Replica.Topic(h.cfg.Topic)
	if err != nil {
		return err
	}
	generation, err := h.o.Replica.Generation(ctx) // it waits until the replica is ready
	if err != nil {
		return err
	}
	cursor := h.cursorFile()
	defer cursor.flush()
	o := live.SubscribeOptions{Name: strings.TrimPrefix(name, wildcard), Progress: true}
	if o.After, err = cursor.load(); err != nil {
		h.gap("cause", "its cursor cannot be read, so it starts again at the oldest retained event", "error", err)
		o.Replay = true
	}
	isNew := o.After == nil && !o.Replay
	j, _ := h.loadJournal()
	defer j.close()
	history := h.newcomer(ctx, topic, j, isNew)
	j.rewrite()
	defer background(ctx, func(ctx context.Context) { history.awaitCatchUp(ctx, j) })()

	var arrived time.Time // when the present backlog began
	for d, err := range b.Subscribe(ctx, o) {
		if err != nil {
			return err
		}
		arrived = cmp.Or(arrived, time.Now())
		author, ran := d.At.Author, false
		sentHere := author == h.o.Replica.Host().ID() && d.At.Generation >= generation
		switch e := d.Event; {
		case d.Gap != nil && h.allows(author) && (sentHere || !isNew || !history.predates(author, time.Time{}, arrived)):
			h.gap("cause", "events have expired, or their sender has departed or lost them", "author", author, "first", d.Gap.From, "last", d.Gap.To)
		case e == nil || !sentHere && history.predates(author, e.Time, arrived):
		case e.Tags.Matches(h.tags()) && h.admit(author):
			if ran = h.runEvent(ctx, j, e); !ran {
				return ctx.Err() // the cursor stays before this event, so the next start repeats it
			}
		}
		if cursor.advance(d, ran); ran {
			j.put(subject{Owner: author}, runRecord{})
		}
		if !history.created.IsZero() && b.Pending(d.Cursor()) == 0 {
			arrived = time.Time{}
		}
		started() // the first delivery carries only the starting point
	}
	return nil
}

// runEvent returns true once the program has run for e or e is abandoned, and false if ctx ends first.
func (h *handler) runEvent(ctx context.Context, j *journal, e *live.Event) bool {
	t := trigger{name: e.Name, id: e.ID.String(), from: e.ID.Author, payload: e.Payload}
	for ctx.Err() == nil {
		if h.attempt(ctx, j, subject{Owner: t.from}, runRecord{Value: t.id}, t) {
			return true
		}
	}
	return false
}

// tags returns the node's present tags.
func (h *handler) tags() map[string]string {
	if h.o.Tags == nil {
		return nil
	}
	return h.o.Tags()
}
