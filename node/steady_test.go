package node

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// batchedDelay is the longest delay of a small change that waits for a batch.
const batchedDelay = steadyLatency + 50*time.Millisecond

// transmission is more than a batch takes on a fast link.
const transmission = 2 * time.Millisecond

func TestSlowReceiversOfSmallChangesGetBatchesAndDelayNoOther(t *testing.T) {
	for server, kinds := range map[string][]string{byNode: {plain, follower, readingNode}, byReplica: {plain}} {
		t.Run(server, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := startSteadyFeed(t, server, steadyLoad{perSecond: 100, bytes: 16, topics: 1})
				for _, kind := range kinds {
					f.addReceiver(kind, 256)
				}
				fast := f.addReceiver(plain, 0)
				f.write(time.Second)
				for i, kind := range kinds {
					require.Zero(t, f.receivers[i].lost, kind)
					require.Less(t, f.receivers[i].p99, 2*batchedDelay, kind)
				}
				require.Zero(t, fast.lost)
				require.Less(t, fast.p99, steadyLatency+transmission)
			})
		})
	}
}

func TestWriterOfLargerValuesBatchesForASlowSubscriber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startSteadyFeed(t, byNode, steadyLoad{perSecond: 100, bytes: 600, topics: 1})
		slow, fast := f.addReceiver(plain, 720), f.addReceiver(plain, 0)
		f.write(time.Second)
		require.Zero(t, slow.lost)
		require.Less(t, slow.p99, 2*batchedDelay)
		require.Less(t, fast.p99, batchedDelay+transmission, "that is the most that a subscriber can cost the others")
	})
}

func TestPlainSubscriberGetsEachOfManyLargeValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startSteadyFeed(t, byReplica, steadyLoad{perSecond: 50, bytes: 30_000, topics: 1})
		f.addReceiver(plain, 0)
		f.addReceiver(follower, 0)
		f.write(time.Second)
		for _, r := range f.receivers {
			require.Zero(t, r.lost)
			require.Less(t, r.p99, batchedDelay)
		}
	})
}

func TestStartOfAFastFeedFitsIntoTheDefaultQueueOfPubsub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startSteadyFeed(t, byReplica, steadyLoad{perSecond: 1000, bytes: 16, topics: 1})
		r := f.addReceiver(plain, 2000)
		f.write(0)
		require.Zero(t, r.lost)
	})
}

func TestSlowSubscriberKeepsUpWithAWriterOnManyTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startSteadyFeed(t, byReplica, steadyLoad{perSecond: 100, bytes: 16, topics: 16})
		slow, fast := f.addReceiver(plain, 256), f.addReceiver(plain, 0)
		f.write(time.Second)
		require.Zero(t, slow.lost)
		require.Less(t, slow.median, 60*time.Millisecond)
		require.Less(t, fast.median, steadyLatency+transmission)
	})
}

func TestSyncsDoNotRepeatTheMessagesThatFillALink(t *testing.T) {
	const crossing = 1200 * time.Millisecond // for one value; a second copy would add a second to all later ones
	for kind, topics := range map[string]int{follower: 16, memberNode: 16, readingNode: 1} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := startSteadyFeed(t, byNode, steadyLoad{perSecond: 1, bytes: 30_000, topics: topics})
				r := f.addReceiver(kind, 256)
				f.write(20 * time.Second)
				require.Zero(t, r.lost)
				require.Less(t, r.median, crossing)
			})
		})
	}
}
