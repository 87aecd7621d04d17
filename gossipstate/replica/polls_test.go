package replica

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// busyNodes is the size of the networks in this file. They exceed their budget of rumors from about 100 changes a second.
const busyNodes = 10

// busy starts a network for a test under load, in which each node dials up to six earlier ones.
func (c *cluster) busy(n int) (nodes []*node) {
	if testing.Short() {
		c.t.Skip("takes seconds; the simulator covers polls too")
	}
	for i := range n {
		nodes = append(nodes, c.start())
		for _, earlier := range sample(nodes[:i], 6) {
			c.connect(nodes[i], earlier)
		}
	}
	within(c.t, time.Minute, "all agree", func() bool {
		time.Sleep(time.Second)
		return c.equal(nodes...)
	})
	time.Sleep(5 * time.Second)
	return nodes
}

// saturate makes n measure long queues until the returned function is called. Virtual time has none.
func (n *node) saturate(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		delay := func(tb *loop) {
			for range 32 { // to outweigh the real rumors
				tb.meter.RumorDelayed(time.Second, time.Now())
			}
		}
		for n.do(ctx, delay) == nil {
			select {
			case <-ctx.Done():
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()
	return cancel
}

// delays records when each key was written, and when each node saw it.
type delays struct {
	mu      sync.Mutex
	written map[string]time.Time
	seen    map[string][]time.Time
}

// watchAll records the keys that arrive at nodes until the test ends.
func watchAll(t *testing.T, nodes []*node) *delays {
	d := &delays{written: map[string]time.Time{}, seen: map[string][]time.Time{}}
	for _, n := range nodes {
		events := n.topic(t).Watch(t.Context(), "")
		go func() {
			for e, err := range events {
				if err == nil && e.Kind == Put {
					d.mu.Lock()
					d.seen[e.New.Key] = append(d.seen[e.New.Key], time.Now())
					d.mu.Unlock()
				}
			}
		}()
	}
	return d
}

// write has the nodes write perSecond new keys a second in total, in random order, for the given time.
func (d *delays) write(t *testing.T, nodes []*node, perSecond int, length time.Duration) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range int(length.Seconds() * float64(perSecond)) {
		key := fmt.Sprintf("key/%07d", len(d.written))
		d.written[key] = time.Now()
		nodes[rng.IntN(len(nodes))].set(t, key, "a value of 20 bytes.")
		time.Sleep(time.Second / time.Duration(perSecond))
	}
}

// p99 waits until n nodes have seen every key, and returns the 99th percentile of the time from a write to the last of them.
func (d *delays) p99(t *testing.T, n int) time.Duration {
	var all []time.Duration
	within(t, time.Minute, "every write is delivered", func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		all = nil
		for key, at := range d.written {
			if len(d.seen[key]) < n {
				return false
			}
			all = append(all, d.seen[key][n-1].Sub(at))
		}
		return true
	})
	slices.Sort(all)
	return all[len(all)*99/100]
}

// With P2PNODE_TEST_WRITERS=N, it logs the figures of N nodes that make 100 changes a second.
func TestManyWritersArePolledInsteadOfPushed(t *testing.T) {
	size, perSecond, length := busyNodes, 200, 3*time.Second
	if n, err := strconv.Atoi(os.Getenv("P2PNODE_TEST_WRITERS")); err == nil {
		size, perSecond, length = n, 100, 20*time.Second
	}
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		nodes := c.busy(size)
		d, served := watchAll(t, nodes), c.count(CountSync, "served")
		defer nodes[0].saturate(t)()
		d.write(t, nodes, perSecond, 6*time.Second) // announcing congestion takes up to four checks, a second apart
		rumors, bytes, applied := c.count(CountPublish, "ok"), c.bytes.Load(), c.count(CountApplied, "sync")
		stale := c.count(CountDropped, "stale")
		d.write(t, nodes, perSecond, length)
		changes := uint64(length.Seconds()) * uint64(perSecond)
		rumors, bytes, applied = c.count(CountPublish, "ok")-rumors, c.bytes.Load()-bytes, c.count(CountApplied, "sync")-applied
		stale = c.count(CountDropped, "stale") - stale
		p99 := d.p99(t, size)
		perChange := bytes / changes / uint64(size)
		t.Logf("%d changes: %d rumors, %d updates applied, %d stale, %d bytes for each change and node, p99 %v",
			changes, rumors, applied, stale, perChange, p99)
		require.Less(t, rumors, changes/10)
		require.Less(t, stale, applied/4, "updates arrive once")
		require.Less(t, perChange, uint64(600))
		require.Less(t, p99, 2*time.Second)
		require.Zero(t, c.count(CountTransition, "suspect"))

		time.Sleep(10 * time.Second)
		polls := c.count(CountPull, "polled")
		require.Less(t, c.count(CountSync, "served")-served, polls/2, "polls share streams")
		require.Zero(t, c.count(CountPull, "poll_failed"))
		for i := range 5 {
			nodes[0].set(t, "quiet", fmt.Sprint(i))
			within(t, 200*time.Millisecond, "changes are pushed again", func() bool { return nodes[1].get(t, "quiet") == fmt.Sprint(i) })
		}
		require.Equal(t, polls, c.count(CountPull, "polled"))
		for _, n := range nodes {
			n.inLoop(t, func(tb *loop) {
				for _, l := range tb.links {
					require.Nil(t, l.pollStream, "idle streams are closed")
				}
			})
		}
	})
}

func TestPollsGoOnWhenTheirStreamIsUsedUpOrBreaks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		nodes := c.mesh(2)
		poller, writer := nodes[0], nodes[1]
		poll := func() {
			before := poller.count(CountPull, "polled") + poller.count(CountPull, "poll_failed")
			poller.inLoop(t, func(tb *loop) {
				want := tb.topics["main"].wantOf(writer.self, writer.host.ID())
				tb.startPoll(tb.links[writer.host.ID()], []wire.SyncWants{{Topic: "main", Wants: []wire.Want{want}}})
			})
			for i := 0; poller.count(CountPull, "polled")+poller.count(CountPull, "poll_failed") == before; i++ {
				require.Less(t, i, 10_000, "the poll does not end")
				time.Sleep(time.Millisecond)
			}
		}
		for range maxRequests + 1 {
			poll()
		}
		require.Zero(t, poller.count(CountPull, "poll_failed"))

		for _, conn := range writer.host.Network().Conns() {
			for _, stream := range conn.GetStreams() {
				if stream.Protocol() == writer.pollProtocol() {
					require.NoError(t, stream.Reset())
				}
			}
		}
		poll()
		poll()
		require.EqualValues(t, 1, poller.count(CountPull, "poll_failed"))
		require.EqualValues(t, maxRequests+2, poller.count(CountPull, "polled"))
	})
}

func TestUnderLoadSubscribersFollowAndLoneChangesLeaveAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		nodes := c.busy(busyNodes)
		idle, writers := nodes[0], nodes[1:]
		follower := c.start(asFollower())
		c.connect(follower, idle)
		app := c.app()
		c.dial(app.host, idle.host)
		topic, err := app.pubsub.Join(GossipTopic("test", "main"), pubsub.WithTopicMessageIdFn(MessageID))
		require.NoError(t, err)
		sub, err := topic.Subscribe(pubsub.WithBufferSize(4096))
		require.NoError(t, err)
		time.Sleep(10 * time.Second)

		defer idle.saturate(t)()
		d := watchAll(t, append(nodes, follower))
		d.write(t, writers, 200, 6*time.Second) // announcing congestion takes up to four checks, a second apart
		require.Positive(t, c.count(CountPull, "polled"))
		rumors := c.count(CountPublish, "ok")
		d.write(t, writers, 200, 2*time.Second)
		require.Less(t, c.count(CountPublish, "ok")-rumors, uint64(2*policy.DeliveryBudget/busyNodes))

		rumors = idle.count(CountPublish, "ok")
		idle.set(t, "lone", "change")
		synctest.Wait()
		require.Greater(t, idle.count(CountPublish, "ok"), rumors)
		require.Less(t, d.p99(t, len(nodes)+1), 3*time.Second)

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		heard := map[string]bool{}
		for m, err := sub.Next(ctx); err == nil; m, err = sub.Next(ctx) {
			u, err := wire.UnmarshalUpdate(m.Data)
			require.NoError(t, err)
			for _, e := range u.Entries {
				heard[e.Key] = true
			}
		}
		require.Greater(t, len(heard), len(d.written)*9/10, "rumors that overtake each other may leave gaps")

		follower.kill()
		sub.Cancel()
		within(t, time.Minute, "no node needs rumors any more", func() (none bool) {
			writers[0].inLoop(t, func(tb *loop) { none = !tb.polls.rumorsNeeded(tb.owners(), tb.topics["main"]) })
			return none
		})
	})
}

func TestWritesWaitWhileTheNodeCannotKeepUpWithItsPolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		nodes := c.busy(busyNodes)
		slow, writers := nodes[0], nodes[1:]
		defer slow.saturate(t)()
		d := watchAll(t, nodes)
		d.write(t, writers, 200, 2*time.Second)
		slow.set(t, "early", "write")
		require.Zero(t, c.count(CountWrites, "delayed"))

		ctx, cancel := context.WithCancel(t.Context())
		var busy sync.WaitGroup
		busy.Go(func() {
			for slow.do(ctx, func(*loop) { time.Sleep(2 * policy.PollEvery) }) == nil {
			}
		})
		busy.Go(func() {
			for topic := slow.topic(t); ctx.Err() == nil; {
				_, _ = topic.Write(ctx, gossipstate.Mutation{Key: "own", Value: []byte("write")}) // it fails when ctx ends
			}
		})
		for i := 0; slow.count(CountWrites, "delayed") == 0; i++ {
			require.Less(t, i, 60, "no write was delayed")
			d.write(t, writers, 200, time.Second)
		}
		cancel()
		busy.Wait()
		within(t, time.Minute, "all agree", func() bool { return c.equal(nodes...) })
		require.Equal(t, slow.count(CountWrites, "delayed"), c.count(CountWrites, "delayed"), "a slow neighbour delays no other node")
	})
}
