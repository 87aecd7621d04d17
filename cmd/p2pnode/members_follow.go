package main

// This file follows the members over many connections, for members --watch with a command and for events.

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/node/api"
)

// memberChange is a member whose status or tags have changed.
type memberChange struct {
	api.MemberState
	Previous string `json:"previous"` // its status before; "" for a new member

	oldTags map[string]string
}

// memberFollower reports each change of a member once. Every connection begins with the whole list, which it compares with the
// members that it knows. The zero value is ready to use, and takes the first list as its starting point.
type memberFollower struct {
	known   map[string]api.MemberState // by ID
	started bool                       // the first list is complete
	listed  map[string]bool            // the members of the list that is arriving; nil after it
}

// follow passes the changes to handle until the connection ends.
func (f *memberFollower) follow(ctx context.Context, node *api.Client, handle func(memberChange) error) error {
	f.connect()
	for e, err := range node.FollowMembers(ctx) {
		if err != nil {
			return err
		}
		for _, change := range f.take(e) {
			if err := handle(change); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *memberFollower) connect() {
	if f.listed = map[string]bool{}; !f.started {
		f.known = map[string]api.MemberState{}
	}
}

// take records an event of the node and returns the changes that the user has not seen yet.
func (f *memberFollower) take(e api.MemberChange) (changes []memberChange) {
	if e.Kind != api.EventSynced {
		if f.listed != nil {
			f.listed[e.Member.ID] = true
		}
		return f.update(e.Member)
	}
	for _, id := range slices.Sorted(maps.Keys(f.known)) {
		if m := f.known[id]; !f.listed[id] {
			m.Status = "forgotten"
			changes = append(changes, f.update(m)...)
		}
	}
	f.started, f.listed = true, nil
	return changes
}

func (f *memberFollower) update(m api.MemberState) []memberChange {
	old := f.known[m.ID]
	if f.known[m.ID] = m; m.Status == "forgotten" {
		delete(f.known, m.ID)
	}
	if !f.started || m.Status == old.Status && maps.Equal(m.Tags, old.Tags) {
		return nil
	}
	return []memberChange{{m, old.Status, old.Tags}}
}

// selects reports whether the member passes the filter before or after the change.
func (f memberFilter) selects(c memberChange) bool {
	passes := func(status string, tags map[string]string) bool {
		return status != "" && (f.status == "" || status == f.status) && api.Member{Tags: tags}.HasTags(f.tags...)
	}
	return passes(c.Status, c.Tags) || passes(c.Previous, c.oldTags)
}

// runOnMembers runs argv for each change that filter selects. With initial, the existing members count as new ones.
func (a *app) runOnMembers(ctx context.Context, filter memberFilter, initial bool, argv []string) error {
	f := memberFollower{known: map[string]api.MemberState{}, started: initial}
	return a.reconnecting(ctx, func(ctx context.Context, node *api.Client) error {
		return f.follow(ctx, node, func(c memberChange) error {
			if !filter.selects(c) {
				return nil
			}
			input, err := json.Marshal(c)
			if err != nil {
				return err
			}
			return a.runWatcher(ctx, argv, firstOf(c.Name, c.ID), append(input, '\n'),
				"P2PNODE_EVENT=member", "P2PNODE_ID="+c.ID, "P2PNODE_MEMBER="+c.Name, "P2PNODE_STATUS="+c.Status, "P2PNODE_PREVIOUS="+c.Previous)
		})
	})
}
