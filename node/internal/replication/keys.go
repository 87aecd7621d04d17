// This file reports shared keys whose holders are gone and that no node has adopted.

package replication

import (
	"context"
	"fmt"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/topics"
)

// maxKeysNamed is the number of at-risk keys that the health check lists per topic.
const maxKeysNamed = 3

// KeysAtRisk reports such keys on the topics of set.
func KeysAtRisk(rep *replica.Replica, set *topics.Set) feature.Feature {
	return feature.Feature{Report: func(ctx context.Context, r *feature.Report) error {
		unadopted, err := rep.Unadopted(ctx)
		if len(unadopted) == 0 {
			return err
		}
		p := unadoptedProblem(unadopted, r.Members)
		if r.AddProblems(p); !r.Health {
			return nil
		}
		c := p.Check("keys")
		c.Detail += " (" + p.Code + ")"
		err = set.Each(set.Names(), func(name string, topic *replica.Topic) error {
			values, err := topic.List(ctx, replica.ListOptions{AtRisk: true, Limit: maxKeysNamed})
			for _, v := range values {
				c.Lines = append(c.Lines, fmt.Sprintf("%.80q on topic %s", v.Key, name))
			}
			return err
		})
		if len(c.Lines) > 0 { // otherwise they have just been set again
			r.Add(c)
		}
		return err
	}}
}

// unadoptedProblem returns one warning for all such keys. There must be some.
func unadoptedProblem(all []replica.Unadopted, members []replica.Member) feature.Problem {
	total, holders := 0, []string{}
	for _, u := range all {
		total, holders = total+u.Keys, append(holders, feature.LabelOf(u.Member, members))
	}
	slices.Sort(holders)
	names := feature.JoinLimited(slices.Compact(holders), func(name string) string { return name })
	p := feature.Problem{
		Level: "warn", Code: "keys-at-risk",
		Hint: "p2pnode state ls --at-risk lists them; set them again on a running node, or see p2pnode errors keys-at-risk",
	}
	switch {
	case all[0].Retained && total == 1:
		p.Detail = "1 shared key is kept in the signed copy of " + names + ": its writer is gone and no node has adopted it"
	case all[0].Retained:
		p.Detail = fmt.Sprintf("%d shared keys are kept in the signed copy of %s: their writers are gone and no node has adopted them", total, names)
	case total == 1:
		p.Detail = "1 shared key will be lost: its writer is gone and no node has adopted it"
	default:
		p.Detail = fmt.Sprintf("%d shared keys will be lost: their writers are gone and no node has adopted them", total)
	}
	return p
}
