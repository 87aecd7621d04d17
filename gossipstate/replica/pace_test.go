package replica

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
)

// Receivers accept policy.RumorRate rumors a second from one owner, so a node that writes faster must batch its
// changes.
func TestWriteBurstIsBatchedWithinTheReceiversRateLimit(t *testing.T) {
	for _, c := range []struct {
		name   string
		writes int
		pause  time.Duration // after every hundred writes
		value  int           // size of each value, in bytes
	}{
		{"all at once", 10_000, 0, 4},
		{"over ten seconds", 10_000, 100 * time.Millisecond, 4},
		{"large values over ten seconds", 2_000, 500 * time.Millisecond, 2_000},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newCluster(t)
				n, near, far := cluster.start(), cluster.start(), cluster.start()
				cluster.line(n, near, far)
				within(t, 5*time.Second, "all agree", func() bool { return cluster.equal(n, near, far) })
				time.Sleep(3 * time.Second) // let the gossipsub mesh form
				before, start := n.published(), time.Now()
				for i := range c.writes {
					_, err := n.topic(t).Set(t.Context(), fmt.Sprintf("k/%d", i%400), fmt.Appendf(nil, "%0*d", c.value, i), WriteOptions{})
					require.NoError(t, err)
					if i == 0 {
						synctest.Wait()
						require.Equal(t, before+1, n.published(), "the first goes at once")
					}
					if i%100 == 99 {
						time.Sleep(c.pause)
					}
				}
				within(t, 5*time.Second, "all have everything", func() bool { return cluster.equal(n, near, far) })
				require.Equal(t, fmt.Sprintf("%0*d", c.value, c.writes-1), far.get(t, fmt.Sprintf("k/%d", (c.writes-1)%400)))
				require.LessOrEqual(t, n.published()-before, uint64(policy.PublishBurst+policy.RumorRate*time.Since(start).Seconds()))
				for _, other := range []*node{near, far} {
					require.Zero(t, other.count(CountDropped, "over_rate"))
				}
			})
		})
	}
}

func TestWriteOverALimitFailsWithoutEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n := c.start()
		<-n.Ready()
		before := n.digest(t, "main", n.self)
		for key, want := range map[string]any{"": new(*gossipstate.KeyError), "\xff": new(*gossipstate.KeyError), "k": new(*gossipstate.ValueTooLargeError)} {
			_, err := n.topic(t).Set(t.Context(), key, make([]byte, 64<<10+1), WriteOptions{})
			require.ErrorAs(t, err, want)
		}
		require.Equal(t, before, n.digest(t, "main", n.self))
		require.EqualValues(t, 3, n.count(CountWrites, "refused"))
	})
}

// published returns how many messages of its own n has sent, as rumors or as pushes.
func (n *node) published() uint64 {
	return n.count(CountPublish, "ok") + n.count(CountPublish, "pushed")
}
