package replica

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/callback"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/memory"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func (n *node) room(t *testing.T) Room {
	t.Helper()
	room, err := n.Room(t.Context())
	require.NoError(t, err)
	return room
}

// limitMemory sets a budget below the range of Config, so that a test needs little data.
func (n *node) limitMemory(t *testing.T, bytes int) {
	t.Helper()
	n.inLoop(t, func(tb *loop) { tb.view.Memory.Limit = bytes })
}

func (n *node) deleteLarge(t *testing.T, prefix string, count int) {
	t.Helper()
	for i := range count {
		n.mustWrite(t, gossipstate.Mutation{Key: fmt.Sprint(prefix, i), Delete: true})
	}
}

// loggingTo bypasses the queue, so that the log is complete when a call of the node returns.
func loggingTo(log *strings.Builder) nodeOption {
	return withConfig(func(cfg *Config) { cfg.Logger = new(callback.Queue).Logger(slog.NewTextHandler(log, nil)) })
}

func TestAFullNodeAndItsWriterBothReportItUntilRoomIsFreed(t *testing.T) {
	for _, frees := range []string{"the writer", "another member", "the full node"} {
		for _, rumors := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s frees room, rumors %v", frees, rumors), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { testFullNodeCatchesUp(t, frees, rumors) })
			})
		}
	}
}

func testFullNodeCatchesUp(t *testing.T, frees string, rumors bool) {
	c := newCluster(t)
	var fullLog, writerLog strings.Builder
	options, limit := []nodeOption{loggingTo(&fullLog), withConfig(func(c *Config) { c.Description.Name = "small" })}, 3*time.Second
	if !rumors {
		options, limit = append(options, withoutRumors()), 25*time.Second // two rounds of anti-entropy
	}
	full, writer, other := c.start(options...), c.start(loggingTo(&writerLog)), c.start()
	c.connect(writer, full)
	c.connect(other, full)
	c.connect(other, writer)
	freeing := map[string]*node{"the writer": writer, "another member": other, "the full node": full}[frees]
	freeing.large(t, "old/", 3)
	within(t, 20*time.Second, "all agree", func() bool { return c.equal(c.nodes...) })
	time.Sleep(5 * time.Second)
	full.limitMemory(t, 230_000)
	require.Empty(t, full.room(t).Refused)

	writer.large(t, "new/", 2)
	within(t, limit, "the writer learns of it", func() bool { return len(writer.room(t).RefusedBy) > 0 })
	time.Sleep(time.Minute)
	published := full.digest(t, wire.Members, full.self).Version
	time.Sleep(time.Minute)
	require.Equal(t, published, full.digest(t, wire.Members, full.self).Version, "a lasting refusal is published once")
	require.Equal(t, []FullMember{{ID: full.host.ID(), Name: "small", Limit: 230_000}}, writer.room(t).RefusedBy)
	require.Equal(t, []peer.ID{writer.host.ID()}, full.room(t).Refused)
	require.True(t, full.room(t).RefusesEstablished)
	require.Empty(t, other.room(t).RefusedBy)

	freeing.deleteLarge(t, "old/", 3)
	within(t, limit, "the full node catches up", func() bool { return full.get(t, "new/1") != "" })
	within(t, limit, "the reports end", func() bool { return len(full.room(t).Refused)+len(writer.room(t).RefusedBy) == 0 })
	time.Sleep(2 * time.Second)
	full.kill()
	writer.kill()
	require.Equal(t, 1, strings.Count(fullLog.String(), "state memory is full, so this node refuses updates of other nodes: raise state.max_memory"))
	require.Contains(t, fullLog.String(), "no longer refuses")
	require.Regexp(t, `members refuse this node's writes.*state.max_memory.*name=small`, writerLog.String())
}

func TestANodeThatIsFullBeforeItMeetsAWriterReportsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		writer, full := c.start(), c.start()
		writer.large(t, "k", 1)
		full.large(t, "own", 10)
		time.Sleep(time.Minute)
		full.limitMemory(t, full.room(t).Used+20_000)
		c.connect(full, writer)
		within(t, 25*time.Second, "the writer learns of it", func() bool { return len(writer.room(t).RefusedBy) == 1 })
		time.Sleep(2 * memory.LackingFor)
		require.Len(t, full.room(t).Refused, 1, "for as long as it lasts")
		full.kill()
		within(t, time.Minute, "a member that has stopped refuses nothing", func() bool { return len(writer.room(t).RefusedBy) == 0 })
	})
}

func TestNodesOverTheirBudgetStillTakeEachOthersReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.start(), c.start()
		c.connect(a, b)
		within(t, 5*time.Second, "both agree", func() bool { return a.isReady() && b.isReady() && c.equal(a, b) })
		for _, n := range c.nodes {
			n.limitMemory(t, 50_000)
			n.large(t, fmt.Sprint(n.index, "/"), 2)
		}
		within(t, 5*time.Second, "both learn of it", func() bool { return len(a.room(t).RefusedBy)+len(b.room(t).RefusedBy) == 2 })
	})
}

func (n *node) isReady() bool {
	select {
	case <-n.Ready():
		return true
	default:
		return false
	}
}
