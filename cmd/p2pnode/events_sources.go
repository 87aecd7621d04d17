package main

// This file turns the node's streams and lists into the lines of the events command.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/node/api"
)

// samplePause is the time between two samples of a list that has no stream. A guess.
const samplePause = time.Second

// An eventSource reports events of one type until ctx ends.
type eventSource func(ctx context.Context, node *api.Client, emit emitFunc) error

// An emitFunc prints one event. text must be safe for a terminal.
type emitFunc func(text string, data any) error

// eventSources returns a new source for each of eventTypes.
func eventSources() map[string]eventSource {
	return map[string]eventSource{
		"member": memberEvents, "peer": peerEvents().follow, "state": stateEvents, "broadcast": broadcastEvents,
		"job": jobEvents().follow, "problem": problemEvents().follow,
	}
}

// named is a peer's name followed by its shortened ID.
func named(name, id string) string { return cell(name, 20) + " " + shortID(id) }

func memberEvents(ctx context.Context, node *api.Client, emit emitFunc) error {
	return followMembers(ctx, node, false, func(c memberChange) error {
		what := c.Previous + " -> " + c.Status
		switch c.Previous {
		case "":
			what = "joined, " + c.Status
		case c.Status:
			what = "tags " + tags(c.Tags)
		}
		return emit(named(c.Name, c.ID)+"  "+plain(what), c)
	})
}

func stateEvents(ctx context.Context, node *api.Client, emit emitFunc) error {
	who := &names{node: node}
	return each(node.WatchState(ctx, api.WatchOptions{}), func(e api.Event) error {
		switch e.Kind {
		case api.EventSynced:
			return nil
		case api.EventGap:
			return emit("some changes were missed; the current keys follow", newEventLine(e))
		}
		return emit(describeChange(ctx, e, who), newEventLine(e))
	})
}

func broadcastEvents(ctx context.Context, node *api.Client, emit emitFunc) error {
	who := &names{node: node}
	for d, err := range node.WatchBroadcast(ctx, api.SubscribeOptions{}) {
		switch {
		case err != nil:
		case d.Event != nil:
			err = emit(describeBroadcast(ctx, d.Event, who), d)
		case d.Gap != nil && d.Gap.Author == "":
			err = emit("some events may have been missed", d)
		case d.Gap != nil:
			err = emit("some events of "+who.of(ctx, d.Gap.Author)+" may have been missed", d)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func peerEvents() *sampler[api.Peer] {
	return &sampler[api.Peer]{
		list: (*api.Client).Peers,
		key:  func(p api.Peer) string { return p.ID },
		describe: func(old, now *api.Peer) string {
			switch {
			case now == nil:
				return named(old.Name, old.ID) + "  disconnected"
			case old == nil || old.Path != now.Path:
				return fmt.Sprintf("%s  connected (%s, %s)", named(now.Name, now.ID), plain(now.Path), plain(now.Addr))
			}
			return ""
		},
	}
}

func jobEvents() *sampler[api.Job] {
	name := func(j *api.Job) string { return cell(firstOf(j.Name, j.ID), 32) }
	return &sampler[api.Job]{
		list: (*api.Client).Jobs,
		key:  func(j api.Job) string { return j.ID },
		describe: func(old, now *api.Job) string {
			switch {
			case now == nil:
				return name(old) + "  removed"
			case old == nil || old.State != now.State || len(old.Found) != len(now.Found):
				return fmt.Sprintf("%s  %s, %s searched, %s", name(now), plain(now.State), share(uint64(now.Done), uint64(now.Total)), count(len(now.Found), "result"))
			}
			return ""
		},
	}
}

func problemEvents() *sampler[api.Problem] {
	return &sampler[api.Problem]{
		known: map[string]api.Problem{},
		list: func(node *api.Client, ctx context.Context) ([]api.Problem, error) {
			s, err := node.Status(ctx)
			return s.Problems, err
		},
		key: func(p api.Problem) string { return p.Code }, // the detail may contain a running time
		describe: func(old, now *api.Problem) string {
			switch {
			case now == nil:
				return plain(old.Code) + "  cleared"
			case old == nil || old.Level != now.Level:
				return plain(strings.Join([]string{now.Code, now.Level, now.Detail}, "  "))
			}
			return ""
		},
	}
}

// sampler reports the differences between successive samples of a list.
type sampler[T any] struct {
	list     func(*api.Client, context.Context) ([]T, error)
	key      func(T) string
	describe func(old, now *T) string // either may be nil; "" if the change is no event
	known    map[string]T             // if nil, the first sample is the starting point
}

// sampledChange is the data of a sampler's event.
type sampledChange[T any] struct {
	Old *T `json:"old"` // null if the item is new
	New *T `json:"new"` // null if it is gone
}

func (s *sampler[T]) follow(ctx context.Context, node *api.Client, emit emitFunc) error {
	for {
		err := node.Retry(ctx, func(ctx context.Context, node *api.Client) error {
			items, err := s.list(node, ctx)
			if err != nil {
				return err
			}
			return s.take(items, emit)
		})
		if err != nil || !pause(ctx, samplePause) {
			return err
		}
	}
}

// take reports how items differ from the previous sample, in the order of their keys.
func (s *sampler[T]) take(items []T, emit emitFunc) error {
	previous, changes := s.known, map[string]sampledChange[T]{}
	s.known = map[string]T{}
	for key, old := range previous {
		changes[key] = sampledChange[T]{Old: &old}
	}
	for _, item := range items {
		key := s.key(item)
		s.known[key], changes[key] = item, sampledChange[T]{changes[key].Old, &item}
	}
	if previous == nil {
		return nil
	}
	for _, key := range slices.Sorted(maps.Keys(changes)) {
		if text := s.describe(changes[key].Old, changes[key].New); text != "" {
			if err := emit(text, changes[key]); err != nil {
				return err
			}
		}
	}
	return nil
}
