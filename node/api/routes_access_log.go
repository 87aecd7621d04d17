package api

// This file holds the route of the access log, and its client.

import (
	"cmp"
	"context"
	"net/http"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

const accessLogPath = "/v1/access/log"

// AccessLog holds the most recent changes of the access list.
type AccessLog struct {
	Schema string        `json:"schema"` // p2pnode.access-log/v1
	Items  []AccessEvent `json:"items" doc:"oldest first"`
}

// AccessEvent is one change of the access list.
type AccessEvent struct {
	Time      Time   `json:"time" doc:"by the authority's clock"`
	Authority string `json:"authority" doc:"the peer ID of the authority that made the change"`
	Actor     string `json:"actor" doc:"the API token, socket or invite that was used; empty if the authority acted by itself"`
	Action    string `json:"action" doc:"grant, join, retire, revoke, forget, allow-write, deny-write, open-write, invite, revoke-invite, publish, unpublish or restore"`
	Peer      string `json:"peer" doc:"the peer that it concerns, if any"`
	Name      string `json:"name" doc:"of that peer, or the one that an invite gives; may be empty"`
	Detail    string `json:"detail" doc:"for people: the role, the prefix or the invite"`
}

// withActor names the sender of r in the access log, if r can change something.
func withActor(ctx context.Context, r *http.Request, have rights) context.Context {
	if r.Method == http.MethodGet || have.scope < scopeAdmin {
		return ctx
	}
	return replica.WithActor(ctx, cmp.Or(have.holder, "the node's socket"))
}

func (s *Server) accessLog(ctx context.Context, _ *struct{}) (*output[AccessLog], error) {
	events, err := s.node.Replica().AccessLog()
	if err != nil {
		return nil, s.failAccess(ctx, err, "")
	}
	return &output[AccessLog]{AccessLog{Schema: "p2pnode.access-log/v1", Items: list(events, accessEventOf)}}, nil
}

func accessEventOf(e gossipstate.AccessEvent) AccessEvent {
	out := AccessEvent{
		Time: claimedTime(e.Time), Authority: replica.PeerOf(e.Authority).String(), Actor: e.Actor, Action: e.Action,
		Name: e.Name, Detail: e.Detail,
	}
	if e.Member != (gossipstate.ID{}) {
		out.Peer = replica.PeerOf(e.Member).String()
	}
	return out
}
