package replica

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// lineThroughDisk returns three nodes in a line, of which the middle one has a store. Each has written before.
func lineThroughDisk(t *testing.T) (c *cluster, writer, middle, far *node) {
	c = newCluster(t)
	writer, middle, far = c.start(), c.start(withStore(openStore(t, t.TempDir()))), c.start()
	c.blocked.Store(new(func(from, to int) bool { return from != middle.index && to != middle.index }))
	c.line(writer, middle, far)
	time.Sleep(time.Minute)
	for _, n := range c.nodes {
		n.set(t, fmt.Sprint("first/", n.index), "x")
	}
	time.Sleep(time.Second)
	return c, writer, middle, far
}

// setInBackground returns when n has begun to store the key. The channel is closed when the write has ended.
func (n *node) setInBackground(t *testing.T, key string) <-chan struct{} {
	stored := make(chan struct{})
	go func() {
		defer close(stored)
		n.set(t, key, "x")
	}()
	synctest.Wait()
	return stored
}

func TestNodeForwardsChangesWhileItsOwnWriteIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, writer, middle, far := lineThroughDisk(t)
		dropped := func() uint64 { return middle.count(CountDropped, "over_rate") + middle.count(CountDropped, "gap") }
		before := dropped()
		middle.slowDisk(t, 12*time.Second)
		stored := middle.setInBackground(t, "own")
		for i := range 110 {
			writer.set(t, "price", fmt.Sprint(i))
			time.Sleep(100 * time.Millisecond)
			require.Equal(t, fmt.Sprint(i), far.get(t, "price"))
		}
		require.Empty(t, far.get(t, "own"), "not sent before it is stored")
		<-stored
		synctest.Wait()
		require.Equal(t, "109", middle.get(t, "price"), "applied after the commit")
		require.Equal(t, before, dropped())
		middle.slowDisk(t, 0)
		within(t, time.Second, "all agree", func() bool { return c.equal(c.nodes...) })
	})
}

func TestStoredWriteLeavesWhileTheNextOneIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, middle, far := lineThroughDisk(t)
		middle.slowDisk(t, time.Second)
		first, second := middle.setInBackground(t, "a"), middle.setInBackground(t, "b")
		<-first
		time.Sleep(100 * time.Millisecond)
		require.Equal(t, "x", far.get(t, "a"))
		require.Empty(t, far.get(t, "b"))
		<-second
		middle.slowDisk(t, 0)
	})
}

func TestChangesThatWaitForACommitAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, writer, middle, _ := lineThroughDisk(t)
		middle.slowDisk(t, 20*time.Second)
		stored, before := middle.setInBackground(t, "own"), middle.count(CountPushBytes, "in")
		for i := range 150 {
			writer.set(t, "large", fmt.Sprint(i, strings.Repeat("x", 50_000)))
			time.Sleep(100 * time.Millisecond)
		}
		require.InDelta(t, 4<<20, middle.count(CountPushBytes, "in")-before, 512<<10)
		<-stored
		middle.slowDisk(t, 0)
		within(t, 15*time.Second, "all agree", func() bool { return c.equal(c.nodes...) })
	})
}
