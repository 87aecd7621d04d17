package api

// This file holds the stream of the member list, and its client.

import (
	"context"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const followMembersPath = "/v1/watch/members"

// MemberState is the part of a member that changes only by events, and not with every heartbeat.
type MemberState struct {
	ID     string            `json:"id"`
	Name   string            `json:"name"`
	Self   bool              `json:"self"`
	Status string            `json:"status" enum:"alive,suspect,dead,left,forgotten"`
	Tags   map[string]string `json:"tags"`
}

// MemberChange is an event that FollowMembers yields.
type MemberChange struct {
	Kind   string      // EventPut, EventDel or EventSynced
	Member MemberState // for EventDel, its last state with the status forgotten; zero for EventSynced
}

func memberStateOf(m replica.MemberInfo) MemberState {
	if m.Tags == nil {
		m.Tags = map[string]string{}
	}
	return MemberState{ID: text(m.ID), Name: m.Name, Self: m.Self, Status: m.Status, Tags: m.Tags}
}

func (s *Server) followMembers(context.Context, *struct{}) (func(huma.Context), error) {
	return func(hc huma.Context) {
		follow := resumeWithState(hc, s.topicOrNil(wire.Members), s.node.Replica().FollowMembers)
		relayChanges(s, hc, follow, func(out *sender, e replica.MemberEvent) (bool, error) {
			switch e.Kind {
			case replica.Synced:
				return false, out.sendNext(EventSynced, Synced{})
			case replica.Deleted:
				e.Old.Status = "forgotten"
				return false, out.sendNext(EventDel, memberStateOf(e.Old))
			}
			return false, out.sendNext(EventPut, memberStateOf(e.New))
		})
	}, nil
}
