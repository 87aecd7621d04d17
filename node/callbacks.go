// This file reports the Go functions of an embedding program that have not returned in time.

package node

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/callback"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

func (n *Node) reportCallbacks(_ context.Context, r *feature.Report) error {
	abandoned := n.queries.Abandoned()
	for _, s := range n.topics.All() {
		for name, count := range s.Pool.Abandoned() {
			abandoned[name] += count
		}
	}
	if len(abandoned) == 0 {
		return nil
	}
	list := feature.JoinLimited(slices.Sorted(maps.Keys(abandoned)), func(name string) string {
		return fmt.Sprintf("%d of the %s", abandoned[name], name)
	})
	p := feature.Warn(codeFunctionStuck, "calls of Go code are still running after their time limit: "+list,
		fmt.Sprintf("make the code return when its context ends, and restart the program; after %d such calls it is not called again",
			callback.MaxAbandoned))
	r.AddProblems(p)
	r.Add(p.Check("functions"))
	return nil
}
