package api

// This file holds the part of an access change that makes a peer a read-only member.

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node"
)

// checkReadOnly returns an error if c combines ReadOnly with something that contradicts it.
func (c *AccessChange) checkReadOnly() error {
	if c.ReadOnly && (c.Do != "grant" || c.Authority || c.Write != nil || c.DropKeys) {
		return invalid("body.read_only", "true", "is valid only with grant, and not with authority, write or drop_keys")
	}
	return nil
}

func (s *Server) grantReadOnly(ctx context.Context, c *AccessChange, id peer.ID, out *AccessOutcome) error {
	done, err := s.node.GrantReadOnly(ctx, id, node.ReadOnlyOptions{DryRun: c.DryRun, Force: c.Force})
	out.Changed, out.KeysUncounted = done.Changed, done.Uncounted
	out.Rule = &RuleReport{
		Topics: list(done.Topics, func(t node.TopicRemoval) RuleTopic {
			return RuleTopic{Topic: t.Topic, Kept: t.Kept, Removed: t.Removed}
		}),
		Warnings: list(done.Warnings, func(p node.Problem) Problem { return Problem(p) }),
	}
	for _, t := range done.Topics {
		out.KeysKept += t.Kept
		out.KeysRemoved += t.Removed
	}
	return err
}

// explainReadOnly replaces the hint of a refused change on a read-only member, which no write rule can help.
func (s *Server) explainReadOnly(e *Error) {
	if e.Code != node.CodeNotAllowed && e.Code != node.CodeNotAClient {
		return
	}
	switch self := s.node.Info().ID; {
	case s.node.Replica().IsReader():
		e.Hint = "this node is a reader: use a member instead"
	case s.node.Replica().ReadOnly(self):
		e.Hint = "this node is a read-only member: use another node, or run on an authority: p2pnode access grant " + self.String()
	}
}
