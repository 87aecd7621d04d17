package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func TestVersionsContinueAfterTheTombstoneHasGone(t *testing.T) {
	for name, open := range map[string]bool{"trusted": false, "open": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				c.timeLimits = open
				first := c.start(func(s *nodeSetup) { s.cfg.TombstoneTTL = time.Minute })
				create := func(n *node, key string) gossipstate.Clock {
					written, err := n.topic(t).Set(t.Context(), key, []byte("1"), WriteOptions{})
					require.NoError(t, err)
					return written.Value.Clock
				}
				for _, key := range []string{"shared", "~/owned"} {
					require.EqualValues(t, 1, create(first, key))
					_, err := first.topic(t).Delete(t.Context(), key, WriteOptions{})
					require.NoError(t, err)
				}
				time.Sleep(2 * time.Minute) // the tombstones expire

				newcomer := c.start()
				c.connect(newcomer, first)
				c.settle()
				require.EqualValues(t, 3, create(newcomer, "shared"))
				require.EqualValues(t, 3, create(first, "~/owned"))
			})
		})
	}
}
