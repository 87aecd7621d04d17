package members

// This file turns what this node knows of the other members into health checks.

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// OthersChecks returns one check for each other member that needs attention, sorted by name, and then one that counts the rest.
func (o *Monitor) OthersChecks(ctx context.Context) ([]feature.Check, error) {
	if o.Replica.IsReader() {
		return []feature.Check{{
			Name: "members", Status: feature.CheckFail, Detail: "a reader does not know the members", Hint: "ask a member",
		}}, nil
	}
	members, err := o.List(ctx)
	if err != nil {
		return nil, err
	}
	outdated, err := o.Replica.LacksTopicRules(ctx) // both came with release 0.10
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(members, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	var checks []feature.Check
	var silent []replica.Member
	healthy, permanent := 0, o.permanent()
	for _, m := range members {
		_, isPermanent := permanent[m.ID]
		switch {
		case m.Self:
		case m.Status == "left" && !isPermanent:
		case m.Status != "alive", len(m.Failing) > 0:
			checks = append(checks, o.memberCheck(m))
		case slices.Contains(outdated, m.ID):
			silent = append(silent, m.Member)
		default:
			healthy++
		}
	}
	all := healthy + len(silent) + len(checks)
	if len(silent) > 0 {
		checks = append(checks, feature.Check{
			Name: "members", Status: feature.CheckWarn, Hint: "upgrade them, or run 'p2pnode health' on each",
			Detail: "release 0.9 does not publish its health: " + feature.JoinLimited(silent, feature.Label),
		})
	}
	detail := fmt.Sprintf("%d of %d other members are alive and report no failing check", healthy, all)
	return append(checks, feature.Check{Name: "members", Status: feature.CheckOK, Detail: detail}), nil
}

// memberCheck returns the check of a member that has failing checks or is not alive.
func (o *Monitor) memberCheck(m Member) feature.Check {
	c := feature.Check{Name: "member", Status: feature.CheckFail}
	if len(m.Failing) > 0 {
		c.Detail = feature.Label(m.Member) + " fails: " + strings.Join(m.Failing, ", ")
		c.Hint = "run 'p2pnode health' on that member, or see: p2pnode errors " + m.Failing[0]
		return c
	}
	c.Detail, c.Hint = feature.Label(m.Member)+" "+describeGone(m.Member, time.Now()), "p2pnode members"
	if !o.isOverdue(m.Member) || o.IsOpen() { // in an open network it may be a visitor that has vanished
		c.Status = feature.CheckWarn
	}
	return c
}
