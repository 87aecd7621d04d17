package replica

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// settledWithDisk returns four connected nodes, of which the first has a store.
func settledWithDisk(t *testing.T) (*cluster, []*node) {
	t.Helper()
	c := newCluster(t)
	nodes := []*node{c.start(withStore(openStore(t, t.TempDir()))), c.start(), c.start(), c.start()}
	for i, n := range nodes {
		for _, other := range nodes[:i] {
			c.connect(n, other)
		}
	}
	time.Sleep(time.Minute)
	return c, nodes
}

func TestASlowDiskMakesNoNodeSuspectAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := settledWithDisk(t)
		slow := nodes[0]
		slow.slowDisk(t, 15*time.Second)
		time.AfterFunc(14*time.Second, func() { require.Empty(t, nodes[1].get(t, "color"), "not sent before it is stored") })
		began := time.Now()
		slow.set(t, "color", "teal")
		require.GreaterOrEqual(t, time.Since(began), 15*time.Second, "not acknowledged before it is stored")
		slow.slowDisk(t, 0)
		within(t, 10*time.Second, "all have the key", func() bool { return c.equal(nodes...) })
		slow.inLoop(t, func(tb *loop) { require.NotZero(t, tb.view.Live.Counters().Slept, "it knows that it could not listen") })
		time.Sleep(20 * time.Second)
		for _, n := range nodes {
			require.Zero(t, n.count(CountTransition, "suspect")+n.count(CountTransition, "dead"))
		}
	})
}

func TestReadsSeeTheStoredStateDuringAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start(withStore(openStore(t, t.TempDir())))
		n.set(t, "color", "red")
		n.slowDisk(t, 10*time.Second)
		topic, written := n.topic(t), make(chan error, 1)
		go func() {
			_, err := topic.Write(t.Context(), gossipstate.Mutation{Key: "color", Value: []byte("teal")}, gossipstate.Mutation{Key: "size"})
			written <- err
		}()
		synctest.Wait() // until the write waits for the disk
		require.Equal(t, "red", n.get(t, "color"))
		require.Equal(t, []string{"color"}, n.listKeys(t, ListOptions{}))
		require.Equal(t, "alive", n.status(t, n))
		require.Empty(t, written)

		require.NoError(t, <-written)
		require.Equal(t, "teal", n.get(t, "color"))
		n.slowDisk(t, 0)
	})
}

func TestBeatsUseTheOldChainWhileANewOneIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes := settledWithDisk(t)
		slow := nodes[0]
		slow.slowDisk(t, 15*time.Second)
		slow.inLoop(t, func(tb *loop) {
			old := tb.view.Me.Chain.Anchor()
			tb.holder.RenewBeats(time.Now())
			require.NotEqual(t, old, tb.view.Me.Signed.Chain.Anchor())
		})
		slow.slowDisk(t, 0)
		time.Sleep(20 * time.Second)
		for _, n := range nodes {
			require.Zero(t, n.count(CountTransition, "suspect")+n.count(CountBeat, "forged"))
		}
	})
}

func TestANodeWhoseDiskHangsIsDeclaredDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes := settledWithDisk(t)
		hung := nodes[0]
		hung.slowDisk(t, 4*diskPatience)
		hung.set(t, "color", "teal")
		require.NotZero(t, nodes[1].count(CountTransition, "dead"))
		hung.slowDisk(t, 0)
		within(t, 10*time.Minute, "it returns with the disk", func() bool { return nodes[1].status(t, hung) == "alive" })
	})
}

func TestWritersThatEachWaitForTheirWriteShareCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writers, each = 16, 20
		n := newCluster(t).start(withStore(openStore(t, t.TempDir())))
		<-n.Ready()
		n.slowDisk(t, time.Millisecond)
		before := n.count(CountWrites, "applied")
		done := make(chan struct{})
		for w := range writers {
			go func() {
				defer func() { done <- struct{}{} }()
				for range each {
					n.set(t, string(rune('a'+w)), "x")
				}
			}()
		}
		for range writers {
			<-done
		}
		require.LessOrEqual(t, n.count(CountWrites, "applied")-before, uint64(each+2), "after the first commit, each holds a write of all")
	})
}

func TestOnlyConcurrentWritersPauseBetweenCommitsUnderOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const disk = 100 * time.Millisecond
		n := newCluster(t).start(withStore(openStore(t, t.TempDir())))
		<-n.Ready()
		n.slowDisk(t, disk)
		rests := func(writers int) uint64 {
			before := n.count(CountWrites, "delayed")
			var writing sync.WaitGroup
			for i := range writers {
				writing.Go(func() {
					n.set(t, fmt.Sprint("first", i), "x")
					n.set(t, fmt.Sprint("second", i), "x")
				})
			}
			writing.Wait()
			return n.count(CountWrites, "delayed") - before
		}
		require.Zero(t, rests(3))
		n.inLoop(t, func(tb *loop) {
			for i := range 200 {
				writer := gossipstate.Digest{Owner: gossipstate.ID{1, byte(i)}, Generation: 1, Version: 1}
				tb.topics["main"].Pacer.Observe(&gossipstate.Digest{}, &writer, true, time.Now())
			}
		})
		require.Zero(t, rests(1))
		require.Positive(t, rests(3))
		time.Sleep(time.Minute)
		require.Zero(t, rests(3))
	})
}
