package replica

import (
	"cmp"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Replayed rumors and updates change nothing, whichever peer sends them, and are not charged to their owner.
func TestReplayedUpdatesChangeNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rumors = 200
		c := newCluster(t)
		a, b := c.start(forgetfulPubsub()), c.start(forgetfulPubsub())
		c.connect(b, a)
		owner := c.raw()
		c.dial(owner.host, a.host)
		owner.join(a)
		var captured []*pubsubpb.Message
		var updates []wire.Update
		for i := range rumors {
			owner.set(t, fmt.Sprint("k", i%10), fmt.Sprint(i))
			u, _ := owner.states["main"].Rumor(owner.id, wire.Version(i))
			m := owner.message("test", "main", wire.MarshalUpdate(&u))
			owner.gossip(a, m)
			captured, updates = append(captured, m), append(updates, u)
			time.Sleep(60 * time.Millisecond)
		}
		within(t, 5*time.Second, "all is there", func() bool {
			return a.get(t, "k9") == fmt.Sprint(rumors-1) && c.equal(a, b)
		})
		var v view
		go func() {
			for e, err := range a.topic(t).Watch(t.Context(), "") {
				if err != nil {
					return
				}
				v.take(t, e)
			}
		}()
		time.Sleep(2 * time.Minute)             // owners withdraw their overwritten values, in rumors that are not replays
		time.Sleep(time.Minute + 3*time.Second) // pubsub sweeps its cache of seen messages once a minute
		digest, stale, sent := a.digest(t, "main", owner.id), a.count(CountDropped, "stale"), b.count(CountDropped, "stale")

		thief := c.raw()
		c.dial(thief.host, a.host)
		for i, u := range updates {
			thief.gossip(a, captured[i])
			thief.publish(a, "test", "main", wire.MarshalUpdate(&u)) // the same update in a message from the replaying peer
			time.Sleep(5 * time.Millisecond)
		}
		thief.push(a, "main", updates...)
		within(t, 5*time.Second, "all were taken for what they are", func() bool {
			return a.count(CountDropped, "stale") >= stale+2*rumors && a.count(CountDropped, "malformed") == rumors
		})
		synctest.Wait()
		require.Equal(t, digest, a.digest(t, "main", owner.id))
		require.Zero(t, v.events)
		require.Zero(t, a.count(CountDropped, "over_rate"))
		require.Equal(t, sent, b.count(CountDropped, "stale"), "none was passed on")

		owner.set(t, "k0", "news") // new rumors of the owner are still accepted
		u, _ := owner.states["main"].Rumor(owner.id, rumors)
		owner.publish(a, "test", "main", wire.MarshalUpdate(&u))
		within(t, time.Second, "the news is there", func() bool { return b.get(t, "k0") == "news" })
		require.NoError(t, a.Close())
	})
}

// captureEnv sets how long TestAReplayedCaptureChangesNothing records, in virtual time (default 20 s):
// P2PNODE_TEST_CAPTURE=1h go test -v -run ReplayedCapture ./gossipstate/replica
const captureEnv = "P2PNODE_TEST_CAPTURE"

// All rumors of a network of 20 nodes are replayed at ten times their speed, after pubsub has forgotten them.
func TestAReplayedCaptureChangesNothing(t *testing.T) {
	lasts, err := time.ParseDuration(cmp.Or(os.Getenv(captureEnv), "20s"))
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		const nodes, speed = 20, 10
		c, tap := newCluster(t), &wiretap{seen: map[string]bool{}}
		for i := range nodes {
			if n := c.start(forgetfulPubsub(), withoutNews(), tap.option); i > 0 {
				c.connect(n, c.nodes[i-1])
				c.connect(n, c.nodes[i/2])
			}
		}
		for i := range int(lasts / time.Second) {
			n, key := c.nodes[i%nodes], fmt.Sprint("k", i%7)
			n.set(t, key, fmt.Sprint(i))
			time.Sleep(time.Second)
			if i%3 == 0 {
				_, err := n.topic(t).Delete(t.Context(), key, WriteOptions{})
				require.NoError(t, err)
			}
		}
		time.Sleep(2 * time.Minute)             // owners withdraw their overwritten values, in rumors that are not replays
		time.Sleep(time.Minute + 3*time.Second) // pubsub sweeps its cache of seen messages once a minute
		require.True(t, c.equal(c.nodes...))

		var events atomic.Int64
		thieves := make([]*rawPeer, nodes)
		for i, n := range c.nodes {
			thieves[i] = c.raw()
			c.dial(thieves[i].host, n.host)
			go func() {
				for range n.topic(t).Watch(t.Context(), "") {
					events.Add(1)
				}
			}()
		}
		synctest.Wait()
		events.Store(0) // do not count the initial snapshots
		capture, arrived := tap.read()
		changes := func() uint64 { return c.count(CountApplied, "rumor") + c.count(CountWrites, "applied") }
		changed, stale, began := changes(), c.count(CountDropped, "stale"), time.Now()
		for i, m := range capture {
			time.Sleep(m.at.Sub(capture[0].at)/speed - time.Since(began))
			to := i % nodes
			if c.nodes[to].host.ID() == peer.ID(m.From) { // pubsub drops a node's own messages before validation
				to = (to + 1) % nodes
			}
			thieves[to].gossip(c.nodes[to], m.Message)
		}
		time.Sleep(5 * time.Second) // allow time for any gossip about the replayed messages

		_, since := tap.read()
		t.Logf("%d rumors of %s replayed: %d messages arrived", len(capture), lasts, since-arrived)
		require.GreaterOrEqual(t, len(capture), int(lasts/time.Second))
		require.Equal(t, len(capture), since-arrived, "none was passed on")
		require.EqualValues(t, len(capture), c.count(CountDropped, "stale")-stale, "each was counted")
		require.Equal(t, changed, changes())
		require.Zero(t, events.Load())
	})
}

// count returns the sum of one counter over all nodes.
func (c *cluster) count(name, label string) (sum uint64) {
	for _, n := range c.nodes {
		sum += n.count(name, label)
	}
	return sum
}

// wiretap records the pubsub messages that arrive at the nodes that were started with its option.
type wiretap struct {
	mu      sync.Mutex
	seen    map[string]bool // by message id
	capture []tapped
	arrived int
}

type tapped struct {
	*pubsubpb.Message
	at time.Time
}

func (w *wiretap) option(s *nodeSetup) {
	s.options = append(s.options, pubsub.WithAppSpecificRpcInspector(func(_ peer.ID, rpc *pubsub.RPC) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.arrived += len(rpc.Publish)
		for _, m := range rpc.Publish {
			if id := MessageID(m); !w.seen[id] {
				w.seen[id] = true
				w.capture = append(w.capture, tapped{m, time.Now()})
			}
		}
		return nil
	}))
}

// read returns the distinct messages, oldest first, and the number of arrivals including duplicates.
func (w *wiretap) read() (capture []tapped, arrived int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.capture, w.arrived
}
