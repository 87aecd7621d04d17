package api

// This file holds the routes that show and operate the voter group, and their client.

import (
	"context"
	"errors"
	"net/http"

	"github.com/danielgtaylor/huma/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/consensus"
)

// consensusPath starts the paths of the voter group. All but reading them needs the admin scope.
const consensusPath = "/v1/consensus"

// ConsensusStatus is a node's view of the voter group.
type ConsensusStatus struct {
	Schema      string           `json:"schema"` // p2pnode.consensus/v1
	State       string           `json:"state" doc:"founding, ready, no-leader, replaced, rolled-back or voters-unknown"`
	Role        string           `json:"role" doc:"of this node: client, founder, leader, follower, learner or failed"`
	Group       string           `json:"group" doc:"the group's id; empty if none is known"`
	Predecessor string           `json:"predecessor" doc:"the group that it was recovered from; empty if none"`
	Term        Uint64           `json:"term" doc:"the Raft term"`
	Leader      string           `json:"leader" doc:"the peer id of the leader; empty if none is known"`
	Voters      []ConsensusVoter `json:"voters" doc:"the configured voters while no group is known"`
	ListDiffers bool             `json:"list_differs" doc:"consensus.voters is not the list of the present voters"`
	Failure     string           `json:"failure,omitempty" doc:"why this node's voter has stopped"`
	Pending     string           `json:"pending,omitempty" doc:"why this node does not vote yet although it is a voter, for humans"`
	Index       Uint64           `json:"index" doc:"the last log entry that this node has applied; 0 on a client"`
	Entries     Uint64           `json:"entries" doc:"the number of applied entries that its log retains"`
}

// ConsensusVoter is one member of the voter group.
type ConsensusVoter struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Role    string `json:"role" doc:"founder, leader, follower or learner"`
	Status  string `json:"status" doc:"alive, suspect, dead or left; empty if it is not a known member"`
	Problem string `json:"problem,omitempty" doc:"why it does not count, for humans"`
}

type voterInput struct {
	Peer string `path:"peer" maxLength:"128" doc:"peer ID, node name or unique ID suffix"`
}

func (s *Server) registerConsensus(api huma.API) {
	plain := func(method, path, id, summary string, act func(*consensus.Client, context.Context) error) {
		route(api, operation(api, method, consensusPath+path, id, summary),
			func(ctx context.Context, _ *struct{}) (*output[ConsensusStatus], error) {
				return s.operateGroup(func(c *consensus.Client) error { return act(c, ctx) })
			})
	}
	voter := func(method, id, summary string, act func(*consensus.Client, context.Context, peer.ID) error) {
		route(api, operation(api, method, consensusPath+"/voters/{peer}", id, summary),
			func(ctx context.Context, in *voterInput) (*output[ConsensusStatus], error) {
				return s.operateGroup(func(c *consensus.Client) error {
					if err := s.checkUnambiguous(ctx, in.Peer); err != nil {
						return err
					}
					p, err := s.resolveAmong(ctx, in.Peer, func() (ids []peer.ID, _ error) {
						return list(c.Status().Voters, func(v consensus.Voter) peer.ID { return v.ID }), nil
					})
					if err != nil {
						return err
					}
					return act(c, ctx, p)
				})
			})
	}
	plain(http.MethodGet, "", "consensus", "Get this node's view of the voter group", func(*consensus.Client, context.Context) error { return nil })
	voter(http.MethodPut, "consensus-add", "Add a voter, and wait until it votes; only on a voter", (*consensus.Client).AddVoter)
	voter(http.MethodDelete, "consensus-remove", "Remove a voter; only on a voter", (*consensus.Client).RemoveVoter)
	plain(http.MethodPost, "/reset", "consensus-reset", "Discard this node's consensus log and the group that it knows", (*consensus.Client).Reset)
	plain(http.MethodPost, "/recover", "consensus-recover", "Found a successor group from this voter's log, after a majority is lost for good",
		(*consensus.Client).Recover)
}

// operateGroup calls act, and returns the status after it.
func (s *Server) operateGroup(act func(*consensus.Client) error) (*output[ConsensusStatus], error) {
	c := s.node.Consensus()
	err := consensus.ErrNotConfigured
	if c.Status().State != consensus.StateOff {
		err = act(c)
	}
	if err != nil {
		return nil, s.fail(err, "")
	}
	return &output[ConsensusStatus]{consensusStatusOf(c.Status())}, nil
}

func consensusStatusOf(s consensus.Status) ConsensusStatus {
	status := ConsensusStatus{
		Schema: "p2pnode.consensus/v1", State: s.State, Role: s.Role, Group: s.Group, Predecessor: s.Predecessor, Term: Uint64(s.Term),
		Leader: text(s.Leader), ListDiffers: s.ListDiffers, Pending: s.Pending, Index: Uint64(s.Index), Entries: Uint64(s.Entries),
		Voters: list(s.Voters, func(v consensus.Voter) ConsensusVoter {
			return ConsensusVoter{ID: text(v.ID), Name: v.Name, Role: v.Role, Status: v.Liveness, Problem: v.Problem}
		}),
	}
	if s.Failure != nil {
		status.Failure = s.Failure.Error()
	}
	return status
}

// groupProblem returns the response for an error that any request to the voter group can have, or nil for another error.
func groupProblem(err error) *Error {
	switch {
	case errors.Is(err, consensus.ErrNotConfigured):
		return problem(node.CodeNoVoters, "this node has no voters configured",
			"list the peer ids of 3 or 5 nodes in consensus.voters, the same on every node; to try it: p2pnode testnet up -n 5 --voters 3")
	case errors.Is(err, consensus.ErrNoQuorum):
		return problem(node.CodeNoQuorum, err.Error(), "p2pnode consensus status")
	case errors.Is(err, consensus.ErrNotClient):
		return problem(node.CodeNotAClient, err.Error(), "add this node's id to consensus.clients on the voters; with authorities, see 'p2pnode access ls'")
	case errors.Is(err, consensus.ErrReplaced):
		return problem(node.CodeConsensusReplaced, err.Error(), "if that is intended, accept the new group with 'p2pnode consensus reset'")
	case errors.Is(err, consensus.ErrRolledBack):
		return problem(node.CodeConsensusRolledBack, err.Error(), "run 'p2pnode consensus recover' on the voter with the highest index")
	case errors.Is(err, consensus.ErrVotersUnknown):
		return problem(node.CodeVotersUnknown, err.Error(), "list the present voters in consensus.voters, and restart the node")
	case errors.Is(err, consensus.ErrRefused):
		return problem(node.CodeConsensusRefused, err.Error(), "")
	}
	return nil
}
