package main

// This file holds what the access commands share about write rules.

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node/api"
)

func ruleTopicFlag(c *cobra.Command, topic *string) {
	c.Flags().Var((*nonEmpty)(topic), "topic", "with --write '*', the rule for this whole topic, including its events and keys under ~/")
}

// checkRuleFlags checks the values of --write and --topic.
func checkRuleFlags(c *cobra.Command, prefix, topic string) error {
	wholeTopic := c.Flags().Changed("write") && (prefix == "*" || prefix == "")
	if topic != "" && !wholeTopic {
		return usageError("--topic needs --write '*': a rule restricts a whole topic, or a prefix on all topics")
	}
	return nil
}

// ruleSubject describes what the write rule with that prefix restricts.
func ruleSubject(prefix string) string {
	if topic, ok := gossipstate.RuledTopic(prefix); ok {
		return "topic " + topic
	}
	return fmt.Sprintf("keys with prefix %q", prefix)
}

// ruleCell describes a write rule in the table of 'access ls'.
func ruleCell(r api.AccessRule) string {
	if r.Topic != "" {
		return "writes topic " + cell(r.Topic, 32)
	}
	return "writes " + cell(r.Prefix, 40) + "*"
}

// warnOfLocked warns about keys that no peer may write, which happens when their last writer is revoked.
func (a *app) warnOfLocked(ctx context.Context, node *api.Client) {
	list, err := node.Access(ctx)
	if err != nil {
		return // the requested change has succeeded
	}
	for _, r := range list.Rules {
		if r.Kind != "write" || len(r.Writers) > 0 {
			continue
		}
		flags := fmt.Sprintf("--write %q", r.Prefix)
		if r.Topic != "" {
			flags = `--write "*" --topic ` + plain(r.Topic)
		}
		a.warn("no peer may write "+ruleSubject(r.Prefix),
			fmt.Sprintf("allow one peer with 'p2pnode access grant PEER %s', or all members with 'p2pnode access revoke %[1]s'", flags))
	}
}

// warnOfLiteralStars warns about the rules in which release 0.9 has stored a * as part of the prefix.
func (a *app) warnOfLiteralStars(rules []api.AccessRule) {
	for _, r := range rules {
		if r.Kind == "write" && strings.Contains(r.Prefix, "*") {
			a.warn(fmt.Sprintf("the write rule for %q protects only keys that contain the * itself", r.Prefix),
				fmt.Sprintf("remove it with 'p2pnode access revoke --write %q', and grant it again", r.Prefix))
		}
	}
}
