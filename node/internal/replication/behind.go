// This file reports the members that have missed deletes.

package replication

import (
	"context"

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
		if r.AddProblems(p); r.Health {
			c := p.Check("behind")
			c.Detail += " (" + p.Code + ")"
			r.Add(c)
		}
		return nil
	}}
}
