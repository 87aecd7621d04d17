// This file holds the authority's side of the query in query.go.

package removal

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/query"
)

// askAll sends req to targets and returns their answers. It asks again those that are busy.
func (r *remover) askAll(ctx context.Context, targets []peer.ID, req request, timeout time.Duration) (answers []query.Answer, _ error) {
	req.Member, req.ListVersion = r.member.ID, versionOf(r.self(), r.members)
	payload, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	for giveUp := time.Now().Add(surveyTimeout); ; {
		var busy []peer.ID
		for a, err := range r.Queries.Query(ctx, Query, payload, query.Options{Peers: targets, Timeout: timeout}) {
			switch {
			case err != nil:
				return nil, err
			case a.Reason == query.Busy && time.Now().Before(giveUp):
				busy = append(busy, a.From)
			default:
				answers = append(answers, a)
			}
		}
		if targets = busy; len(busy) == 0 {
			return answers, nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(busyRetry):
		}
	}
}

// ask sends req to one node, and decodes its answer into result unless that is nil.
func (r *remover) ask(ctx context.Context, target peer.ID, req request, timeout time.Duration, result any) error {
	answers, err := r.askAll(ctx, []peer.ID{target}, req, timeout)
	switch {
	case err != nil:
		return err
	case answers[0].Reason != "":
		return errors.New(cmp.Or(answers[0].Detail, string(answers[0].Reason)))
	case result == nil:
		return nil
	}
	return json.Unmarshal(answers[0].Payload, result)
}

// survey asks the members what they hold of the one that is being removed, and keeps their answers.
func (r *remover) survey(ctx context.Context) (err error) {
	if r.members, err = r.Replica.Members(ctx); err != nil {
		return err
	}
	if i := slices.IndexFunc(r.members, func(m replica.Member) bool { return m.ID == r.member.ID }); i >= 0 {
		r.member = r.members[i]
	}
	answers, err := r.askAll(ctx, r.surveyTargets(), r.request(stepSurvey), surveyTimeout)
	for _, a := range answers {
		switch s := decodeSurvey(a); {
		case s == nil:
			if a.From == r.self() && r.Mode != DropKeys {
				r.object("this node could not count its keys: "+a.Detail, "repeat the command")
			}
		case a.From == r.member.ID:
			r.own = s
		case a.From == r.self():
			r.others = slices.Insert(r.others, 0, s)
		default:
			r.others = append(r.others, s)
		}
	}
	return err
}

// surveyTargets returns this node and all running members that can adopt. The member itself is asked only if it is being retired,
// and so is trusted.
func (r *remover) surveyTargets() []peer.ID {
	targets := []peer.ID{r.self()}
	for _, m := range r.members {
		if feature.Running(m) && !m.ReadOnly && m.ID != r.member.ID {
			targets = append(targets, m.ID)
		}
	}
	if r.Mode == Retire { // whatever its status: it may have just started
		targets = append(targets, r.member.ID)
	}
	return targets
}

// decodeSurvey returns nil for a failed or malformed answer.
func decodeSurvey(a query.Answer) *surveyAnswer {
	s := &surveyAnswer{from: a.From}
	if a.Reason != "" || json.Unmarshal(a.Payload, s) != nil || len(s.Topics) > wire.MaxTopics {
		return nil
	}
	maps.DeleteFunc(s.Topics, func(topic string, _ keyCount) bool { return wire.CheckName("topic", topic) != nil })
	return s
}
