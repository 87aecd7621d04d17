package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestForgedBeatsCostTheirSenderScoreForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, inspector := newCluster(t), new(Inspector)
		n, forger := c.start(withConfig(func(cfg *Config) { cfg.Inspector = inspector })), c.raw()
		c.dial(forger.host, n.host)
		forger.join(n)
		for _, score := range []float64{-1, -4, -9} {
			forger.hello(n).beat(&wire.BeatFrame{Beats: []wire.Beat{{Anchor: forger.chain.Anchor().Name(), Index: 1}}})
			time.Sleep(time.Second)
			require.Equal(t, score, inspector.Score(forger.host.ID()))
		}
		require.Zero(t, inspector.Score(n.host.ID()))
		time.Sleep(forgeryKept)
		require.Zero(t, inspector.Score(forger.host.ID()))
	})
}
