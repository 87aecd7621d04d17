package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/memory"
)

func TestFullNodesAreCurrentOnlyOnceTheyHaveAllKeys(t *testing.T) {
	t.Parallel()
	seeds(t, 4, func(t *testing.T, seed uint64) {
		cfg := small(seed, 5)
		cfg.Followers, cfg.NoRumors, cfg.Liveness.Trusting = 1, seed%2 == 0, true
		w := newWorld(t, cfg)
		w.maxMemory = 100 << 10
		w.start()
		w.run(time.Minute)
		for i := range w.members() {
			w.set(i, fmt.Sprint("~/", i), strings.Repeat("x", largest))
		}
		current := func(n *node) bool { return n.proc.Contact.Results[mainTopicName].State == contact.Current }
		w.within(time.Minute, func() bool { return !slices.ContainsFunc(w.nodes, current) }, "no node is current")
		w.run(memory.LackingFor + time.Minute)

		w.Kill(1)
		w.Restart(1, false)
		w.within(time.Minute, func() bool {
			return w.published(1) && w.nodes[1].proc.Contact.Results[mainTopicName].Incomplete
		}, "the restarted node is incomplete again")
		require.NotEmpty(t, w.nodes[1].proc.rejections)

		for i := range w.members() {
			w.del(i, fmt.Sprint("~/", i))
		}
		for _, n := range w.nodes {
			w.within(2*memory.RejectedFor, func() bool { return current(n) }, "the node is current")
		}
		w.converge(3)
	})
}
