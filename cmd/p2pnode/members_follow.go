package main

// This file follows the members, for members --watch with a command and for events.

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/program"
)

// memberChange is a member whose status or tags have changed.
type memberChange struct {
	api.MemberState
	Previous string `json:"previous"` // its status before; "" for a new member

	oldTags map[string]string
}

// followMembers calls handle for each change of a member's status or tags. With initial, the existing members count as new ones.
func followMembers(ctx context.Context, node *api.Client, initial bool, handle func(memberChange) error) error {
	known, report := map[string]api.MemberState{}, initial
	return each(node.FollowMembers(ctx), func(e api.MemberChange) error {
		if e.Kind == api.EventSynced {
			report = true
			return nil
		}
		m, old := e.Member, known[e.Member.ID]
		if known[m.ID] = m; e.Kind == api.EventDel {
			delete(known, m.ID)
		}
		if !report || m.Status == old.Status && maps.Equal(m.Tags, old.Tags) {
			return nil
		}
		return handle(memberChange{m, old.Status, old.Tags})
	})
}

// memberStatuses holds the latest transition of each member, by ID.
type memberStatuses map[string]api.Transition

func (s memberStatuses) record(t api.Transition) {
	if s[t.ID] = t; t.To == "forgotten" {
		delete(s, t.ID)
	}
}

// catchUp records and returns the transitions that lead to the given list.
func (s memberStatuses) catchUp(members []api.Member, now time.Time) (missed []api.Transition) {
	change := func(id, name, to string) {
		if from := s[id].To; from != to {
			t := api.Transition{ID: id, Name: name, From: from, To: to, Accusers: []string{}, Reason: "found after a gap", At: api.Time{Time: now}}
			missed = append(missed, t)
			s.record(t)
		}
	}
	gone := maps.Clone(s)
	for _, m := range members {
		if m.Status == "absent" { // the node reports that change as forgotten
			continue
		}
		delete(gone, m.ID)
		change(m.ID, m.Name, m.Status)
	}
	for _, id := range slices.Sorted(maps.Keys(gone)) {
		change(id, gone[id].Name, "forgotten")
	}
	return missed
}

// allMembers lists the members. With --reconnect it waits for a node that is gone.
func allMembers(ctx context.Context, node *api.Client) (all []api.Member, err error) {
	err = node.Retry(ctx, func(ctx context.Context, node *api.Client) error {
		all, err = node.Members(ctx, api.MemberFilter{})
		return err
	})
	return all, err
}

// watchTransitions calls handle for each change of a member's status. After a gap it reports how the member list differs.
func (a *app) watchTransitions(ctx context.Context, node *api.Client, handle func(api.Transition) error) error {
	members, err := allMembers(ctx, node)
	if err != nil {
		return err
	}
	statuses := memberStatuses{}
	statuses.catchUp(members, time.Now())
	return each(node.WatchMembers(ctx), func(t api.Transition) error {
		if t.ID != "" {
			statuses.record(t)
			return handle(t)
		}
		a.warn("some changes were missed; the members whose status differs now follow", "")
		members, err := allMembers(ctx, node)
		if err != nil {
			return err
		}
		for _, t := range statuses.catchUp(members, time.Now()) {
			if err := handle(t); err != nil {
				return err
			}
		}
		return nil
	})
}

// selects reports whether the member passes the filter before or after the change.
func (f memberFilter) selects(c memberChange) bool {
	passes := func(status string, tags map[string]string) bool {
		return status != "" && (f.status == "" || status == f.status) && api.Member{Tags: tags}.HasTags(f.tags...)
	}
	return passes(c.Status, c.Tags) || passes(c.Previous, c.oldTags)
}

// runOnMembers runs argv for each change that filter selects. With initial, the existing members count as new ones.
func (a *app) runOnMembers(ctx context.Context, filter memberFilter, initial bool, quiet time.Duration, argv []string) error {
	return a.reconnecting(ctx, func(ctx context.Context, node *api.Client) error {
		watch := func(ctx context.Context, changed func(memberChange) error) error {
			return followMembers(ctx, node, initial, func(c memberChange) error {
				if !filter.selects(c) {
					return nil
				}
				return changed(c)
			})
		}
		return debounce(ctx, quiet, watch, func(c memberChange, n int) error {
			input, err := json.Marshal(c)
			if err != nil {
				return err
			}
			return a.runWatcher(ctx, argv, firstOf(c.Name, c.ID), append(input, '\n'),
				append(program.MemberEnv(c.ID, c.Name, c.Status, c.Previous), changesVariable(n))...)
		})
	})
}
