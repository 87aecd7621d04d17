package e2e

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/testnet"
)

// In each profile, every node is given only the address of the first node.
func TestEveryProfileFormsANetworkThatOutlivesItsFirstNode(t *testing.T) {
	t.Parallel()
	real(t) // compile p2pnode first, so that no subtest is charged for it
	for profile, start := range map[string]func(t *testing.T, n int) testNet{
		node.ProfileLocal: func(t *testing.T, n int) testNet { return up(t, n) },
		node.ProfileLAN:   func(t *testing.T, n int) testNet { return upLANOf(t, node.ProfileLAN, n).testNet },
		node.ProfileWAN:   func(t *testing.T, n int) testNet { return upLANOf(t, node.ProfileWAN, n).testNet },
	} {
		for _, size := range []int{2, 3, 10} {
			t.Run(fmt.Sprintf("%s/%d", profile, size), func(t *testing.T) {
				t.Parallel()
				began := time.Now()
				n := start(t, size)
				n.linked(n.within(soon), n.names(), min(4, size-1))
				t.Logf("formed after %v", time.Since(began))

				_, err := testnet.Kill(t.Context(), n.o, "n1")
				require.NoError(t, err)
				rest := n.names("n1")
				n.linked(n.within(soon), rest, min(4, len(rest)-1))
				n.set("n2", "app/after", "n1")
				for _, name := range rest {
					n.sees(n.within(soon), name, "app/after", "n1")
				}
			})
		}
	}
}

// linked waits until the nodes form one connected component, with at least the given average number of direct
// connections.
func (n testNet) linked(ctx context.Context, nodes []string, average int) {
	n.t.Helper()
	n.poll(ctx, fmt.Sprintf("%v to be linked", nodes), func() (any, bool) {
		links, all := map[string][]string{}, 0
		for _, name := range nodes {
			peers, err := n.client(name).Peers(ctx)
			if err != nil {
				return err, false
			}
			for _, p := range peers {
				if p.Path == "direct" {
					links[name] = append(links[name], p.Name)
				}
			}
		}
		reached := map[string]bool{nodes[0]: true}
		for queue := nodes[:1:1]; len(queue) > 0; queue = queue[1:] {
			for _, other := range nodes {
				if slices.Contains(links[queue[0]], other) {
					all++
					if !reached[other] {
						reached[other] = true
						queue = append(queue, other)
					}
				}
			}
		}
		return links, len(reached) == len(nodes) && all >= average*len(nodes)
	})
}
