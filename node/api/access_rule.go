package api

// This file holds the part of an access change that concerns a write rule.

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

// RuleReport details what the change of a write rule does to shared keys.
type RuleReport struct {
	Prefix   string      `json:"prefix,omitempty" doc:"of the rule, as the access list has it"`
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

// checkTopic returns an error unless the topic of c, if it has one, names the write rule for that whole topic.
func (c *AccessChange) checkTopic() error {
	_, valid := gossipstate.RuledTopic(gossipstate.TopicRule(c.Topic))
	switch {
	case c.Topic == "":
		return nil
	case c.Write == nil || c.Do == "forget":
		return invalid("body.topic", c.Topic, "is valid only with publish, unpublish and write")
	case *c.Write != "" && *c.Write != "*":
		return invalid("body.write", *c.Write, "must be * with a topic, because a rule restricts a whole topic, or a prefix on all topics")
	case !valid:
		return invalid("body.topic", c.Topic, "must be 1 to 32 characters of a-z, 0-9 and -, and not members")
	}
	return nil
}

func (s *Server) changeRule(ctx context.Context, c *AccessChange, writer peer.ID, out *AccessOutcome) error {
	prefix := *c.Write
	if c.Topic != "" {
		prefix = gossipstate.TopicRule(c.Topic)
	}
	change := replica.RuleChange{Prefix: prefix, Writer: writer, Revoke: c.Do == "revoke", DropKeys: c.DropKeys}
	done, err := s.node.ChangeWriteRule(ctx, change, node.RuleOptions{DryRun: c.DryRun, Force: c.Force})
	out.Changed, out.KeysUncounted = done.Changed, done.Uncounted
	out.addCounts(done)
	out.Rule.Prefix = done.Prefix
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
