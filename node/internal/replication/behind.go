// This file reports the members that have missed deletes, or are behind slow links.

package replication

import (
	"context"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// MembersBehind warns of the members that will have to fetch the state afresh.
func MembersBehind(rep *replica.Replica) feature.Feature {
	return feature.Feature{Report: func(ctx context.Context, r *feature.Report) error {
		behind, err := rep.MembersBehind(ctx)
		if len(behind) == 0 {
			return err
		}
		names := feature.JoinLimited(behind, func(id peer.ID) string { return feature.LabelOf(id, r.Members) })
		p := feature.Warn("member-behind", "may have missed deletes, and will then fetch the state afresh: "+names,
			"no key is at risk; run p2pnode health on those members, or retire them")
		addWarning(r, p, "behind")
		return nil
	}}
}

// SlowLinks warns of the connections on which state moves slowly.
func SlowLinks(rep *replica.Replica) feature.Feature {
	return feature.Feature{Report: func(ctx context.Context, r *feature.Report) error {
		links, err := rep.SlowLinks(ctx)
		if len(links) == 0 {
			return err
		}
		rates := feature.JoinLimited(links, func(l replica.SlowLink) string {
			direction := "from"
			if l.Sending {
				direction = "to"
			}
			return fmt.Sprintf("%d kbit/s %s %s", l.Rate*8/1000, direction, feature.LabelOf(l.Peer, r.Members))
		})
		addWarning(r, feature.Warn("slow-link", "state moves slowly: "+rates,
			"the link is slow, or that peer lacks CPU time; write less than it carries, and give commands a longer --timeout"), "links")
		return nil
	}}
}

// SlowUplink warns while the node is a leaf of the push trees.
func SlowUplink(rep *replica.Replica) feature.Feature {
	return feature.Feature{Report: func(ctx context.Context, r *feature.Report) error {
		spreading, err := rep.Spreading(ctx)
		if spreading.Leaf {
			addWarning(r, feature.Warn("slow-uplink",
				"this node's uplink has been too slow, so it is a leaf: it sends its changes through one peer, and forwards none",
				`if its changes are still late, add a well-connected node, write less, or set gossip.mode = "pull" here`), "uplink")
		}
		return err
	}}
}

func addWarning(r *feature.Report, p feature.Problem, check string) {
	if r.AddProblems(p); r.Health {
		c := p.Check(check)
		c.Detail += " (" + p.Code + ")"
		r.Add(c)
	}
}
