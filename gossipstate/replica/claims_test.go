package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestANodeThatStartsGetsEverythingOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		const bytes = 15 * 60_000
		nodes := []*node{c.start(withoutRumors()), c.start(withoutRumors()), c.start(withoutRumors())}
		for _, n := range nodes[1:] {
			c.connect(nodes[0], n)
		}
		nodes[0].large(t, "k/", 15)
		for _, n := range nodes {
			within(t, time.Minute, "all hold it", func() bool { return n.get(t, "k/14") != "" })
		}
		time.Sleep(time.Minute)
		for range 5 {
			joiner := c.start(withoutRumors())
			for _, n := range nodes {
				c.connect(joiner, n)
			}
			within(t, time.Minute, "it came", func() bool { return joiner.get(t, "k/14") != "" })
			c.settle()
			require.Less(t, joiner.count(CountSyncBytes, "in"), uint64(bytes*5/4))
		}
	})
}
