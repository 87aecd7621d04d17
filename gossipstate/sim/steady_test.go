package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// feed makes node 0 write small values for a period, and returns for how long the slowest other node has lacked each one, sorted.
func (w *world) feed(perSecond int, period time.Duration) (lags []time.Duration) {
	every := time.Second / time.Duration(perSecond)
	version := func(n *node) wire.Version {
		item, _ := n.proc.topic[topicOf(mainTopicName)].State.Item(w.nodes[0].id)
		return item.Version
	}
	for i := range perSecond * int(period.Seconds()) {
		require.NoError(w.t, w.Set(0, fmt.Sprint("price/", i%50), fmt.Sprint(i)))
		require.NoError(w.t, w.RunFor(every))
		var behind wire.Version
		for _, n := range w.nodes[1:] {
			behind = max(behind, version(w.nodes[0])-version(n))
		}
		lags = append(lags, time.Duration(behind)*every)
	}
	slices.Sort(lags)
	return lags
}

func TestSteadyWriterBatchesOnlyForSlowLinks(t *testing.T) {
	t.Parallel()
	const hop = 31 * time.Millisecond // see distant
	for name, c := range map[string]struct {
		uplink, downlink int // of the writer and of one receiver
		median, p99      time.Duration
	}{
		"fast links":      {median: hop + 5*time.Millisecond, p99: hop + 5*time.Millisecond},
		"a slow uplink":   {uplink: megabit, median: 3 * hop, p99: 500 * time.Millisecond},
		"a slow downlink": {downlink: megabit / 2, median: 3 * hop, p99: 500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 2, func(t *testing.T, seed uint64) {
				w := distant(t, seed, 6)
				w.setBandwidth(0, c.uplink, 0)
				w.setBandwidth(1, 0, c.downlink)
				require.Less(t, slices.Max(w.feed(150, 12*time.Second)), 3*time.Second, "until the writer has adapted")
				lags := w.feed(150, 8*time.Second)
				require.LessOrEqual(t, lags[len(lags)/2], c.median)
				require.LessOrEqual(t, lags[len(lags)*99/100], c.p99)
			})
		})
	}
}
