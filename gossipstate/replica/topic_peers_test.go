package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWritesThatShareACommitReportThePeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n := c.start()
		topic := n.topic(t)
		set := func(key string) func() (Written, error) {
			return func() (Written, error) { return topic.Set(t.Context(), key, nil, WriteOptions{}) }
		}
		expect := func(peers int) {
			for _, w := range n.whileBusy(t, set("a"), set("b"), set("c")) {
				require.NoError(t, w.err)
				require.Equal(t, peers, w.PeersSent)
			}
		}
		expect(0)
		c.connect(c.start(), n)
		within(t, 5*time.Second, "the peer subscribes", func() bool { return n.rumorPeers(topic.name) == 1 })
		synctest.Wait()
		expect(1)
	})
}
