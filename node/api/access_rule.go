package api

// This file holds the part of an access change that concerns a write rule.

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

// RuleReport details what the change of a write rule does to shared keys.
type RuleReport struct {
	Topics   []RuleTopic `json:"topics" doc:"those with affected keys"`
	Warnings []Problem   `json:"warnings"`
}

// RuleTopic counts the affected keys of one topic.
type RuleTopic struct {
	Topic    string `json:"topic"`
	Kept     int    `json:"kept" doc:"values that a permitted writer adopts"`
	Removed  int    `json:"removed" doc:"values that readers no longer see"`
	Revealed int    `json:"revealed" doc:"hidden values that readers see again"`
}

func (s *Server) changeRule(ctx context.Context, c *AccessChange, writer peer.ID, out *AccessOutcome) error {
	change := replica.RuleChange{Prefix: *c.Write, Writer: writer, Revoke: c.Do == "revoke", DropKeys: c.DropKeys}
	done, err := s.node.ChangeWriteRule(ctx, change, node.RuleOptions{DryRun: c.DryRun, Force: c.Force})
	out.Changed = done.Changed
	out.addCounts(done)
	return err
}

func (out *AccessOutcome) addCounts(done node.RuleResult) {
	out.Rule = &RuleReport{
		Topics:   list(done.Topics, func(t node.RuleTopic) RuleTopic { return RuleTopic(t) }),
		Warnings: list(done.Warnings, func(p node.Problem) Problem { return Problem(p) }),
	}
	for _, t := range done.Topics {
		out.KeysKept += t.Kept
		out.KeysRemoved += t.Removed
		out.KeysRevealed += t.Revealed
	}
}
