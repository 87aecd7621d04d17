package edge

import (
	"fmt"
	"testing"
	"time"

	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/stretchr/testify/require"
)

var epoch = time.Unix(1_800_000_000, 0)

func deliveryOf(topic, author int) *delivery {
	return &delivery{message: &pubsubpb.Message{From: []byte{byte(author)}, Topic: new(fmt.Sprint(topic))}}
}

// drain empties b, and returns how long after epoch each delivery has left.
func drain(t *testing.T, b *backlog) map[*delivery]time.Duration {
	left := map[*delivery]time.Duration{}
	for now := epoch; !now.IsZero(); {
		due, next := b.take(now)
		require.LessOrEqual(t, len(due), maxBatch)
		for _, d := range due {
			left[d] = now.Sub(epoch)
		}
		now = next
	}
	return left
}

func TestSixteenTopicsAtTheirHighestRateLeaveNoBacklog(t *testing.T) {
	const topics = 16
	for _, c := range []struct{ writers, perSecond int }{{1, 200}, {2, 150}, {16, 20}} {
		var b backlog
		for topic := range topics {
			for author := range c.writers {
				require.True(t, b.add(deliveryOf(topic, author)))
			}
		}
		left := drain(t, &b)
		require.Len(t, left, topics*c.writers)
		for _, delay := range left {
			require.Less(t, delay, time.Second/time.Duration(c.perSecond), "%d writers have written again", c.writers)
		}
	}
}

func TestBacklogOfOneTopicKeepsItsOrderAndDelaysNoOther(t *testing.T) {
	var b backlog
	var burst []*delivery
	for range maxWaiting {
		burst = append(burst, deliveryOf(0, 0))
		require.True(t, b.add(burst[len(burst)-1]))
	}
	require.False(t, b.add(deliveryOf(0, 0)))
	other := deliveryOf(1, 0)
	require.True(t, b.add(other))

	left := drain(t, &b)
	require.Zero(t, left[other])
	for i, d := range burst {
		require.Equal(t, time.Duration(i)*batchGap, left[d])
	}
}
