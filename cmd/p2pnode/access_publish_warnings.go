package main

// This file warns when 'access publish' or 'access unpublish' has probably named the wrong topic, or its link
// will not work.

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/node/api"
)

// warnAfterPublishing follows a successful change. It ignores errors, because the change itself is done.
func (a *app) warnAfterPublishing(ctx context.Context, node *api.Client, verb, topic string, done api.AccessOutcome) {
	switch {
	case verb == "publish" && !a.warnIfNotHeld(ctx, node, topic):
		a.warnOf(done.Warning)
	case verb == "unpublish" && !done.Changed:
		a.warnOfStillPublished(ctx, node, topic)
	}
}

func (a *app) warnOfStillPublished(ctx context.Context, node *api.Client, topic string) {
	detail := fmt.Sprintf("topic %s was not published, so nothing has changed", topic)
	list, err := node.Access(ctx)
	if err != nil {
		a.warn(detail, "p2pnode access ls")
		return
	}
	var published []string
	for _, r := range list.Rules {
		if r.Kind == "publish" {
			published = append(published, plain(r.Topic))
		}
	}
	if len(published) == 0 {
		a.warn(detail+"; no topic is published", "")
		return
	}
	a.warn(detail+"; any peer can still read "+strings.Join(published, ", "), "p2pnode access ls")
}

func (a *app) warnIfNotHeld(ctx context.Context, node *api.Client, topic string) (warned bool) {
	all, err := node.Topics(ctx)
	if err != nil {
		return false
	}
	var held []string
	for _, t := range all.Topics {
		if slices.ContainsFunc(t.Holders, func(h api.TopicHolder) bool { return h.Status == "alive" || h.Status == "suspect" }) {
			held = append(held, plain(t.Topic))
		}
	}
	if slices.Contains(held, topic) {
		return false
	}
	a.warn(fmt.Sprintf("no running member holds topic %s, so readers get nothing; members hold %s",
		topic, strings.Join(held, ", ")),
		fmt.Sprintf("run 'p2pnode topics join %s' on a member, or undo this with 'p2pnode access unpublish %[1]s'",
			topic))
	return true
}
