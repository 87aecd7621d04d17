// This file reports topics whose holders cannot reach each other.

package node

import (
	"context"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// splitProblems returns one problem for each topic that this node cannot replicate with all of its live holders.
func (n *Node) splitProblems(ctx context.Context, members []replica.Member) (all []Problem) {
	splits, _ := n.replica.Splits(ctx) // the other checks report a replica that has stopped
	for _, s := range splits {
		p := Problem{
			Level: "warn", Code: CodeTopicSplit,
			Detail: fmt.Sprintf("topic %s is split: this node has no path to these live holders: %s", s.Topic,
				joinLimited(s.Unreachable, func(id peer.ID) string { return labelOf(id, members) })),
			Hint: "run a node that all of them can reach with --relay-service, or let it hold the topic; see p2pnode netcheck",
		}
		if s.Established { // otherwise any new identity could fail the health check
			p.Level = "error"
		}
		all = append(all, p)
	}
	return all
}
