package e2e

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// partitionEnv sets the duration of the partition in TestPartitionedHalvesConvergeAfterBothWrote. The default is 10s. After about
// 35 s, libp2p has closed all connections across it.
const partitionEnv = "P2PNODE_TEST_PARTITION"

func TestPartitionedHalvesConvergeAfterBothWrote(t *testing.T) {
	t.Parallel()
	parted := 10 * time.Second
	if text := os.Getenv(partitionEnv); text != "" {
		var err error
		parted, err = time.ParseDuration(text)
		require.NoError(t, err)
	}
	n := upLANOf(t, node.ProfileWAN, 6) // without mDNS, nodes find each other only through known peers
	writers := newWriters(n.lab.Hosts())
	n.write(writers, n.names(), 2*time.Second)
	n.agree(n.within(soon))
	n.kept(writers) // including writes that were in progress at the end

	// Four writers move to a node in the other half, where they change and delete keys without their original half
	// knowing.
	require.NoError(t, n.lab.Partition([]int{0, 1, 2}, []int{3, 4, 5}))
	n.write(writers, []string{"n4", "n5", "n3", "n1", "n2", "n6"}, parted)
	n.set("n1", "app/both", "left")
	n.set("n4", "app/both", "right")
	require.NoError(t, n.lab.Partition())
	healed := time.Now()
	n.agree(n.within(soon))
	t.Logf("parted for %v, one again after %v", parted, time.Since(healed))

	n.kept(writers)
	require.Contains(t, []string{"left", "right"}, string(n.holds("n1")["app/both"].Value))
}

func newWriters(n int) (writers []*writer) {
	for i := range n {
		writers = append(writers, newWriter(i, uint64(i)))
	}
	return writers
}

// kept requires that every node holds what the writers wrote, and nothing that they deleted.
func (n testNet) kept(writers []*writer) {
	n.t.Helper()
	for _, name := range n.names() {
		held := n.holds(name)
		for _, w := range writers {
			w.check(n.t, held)
		}
	}
}

// writePause is the delay between two writes of a writer.
const writePause = 20 * time.Millisecond

// write runs each writer against its node for d.
func (n testNet) write(writers []*writer, nodes []string, d time.Duration) {
	n.t.Helper()
	require.NoError(n.t, n.startWriting(writers, nodes, d)())
}

// startWriting is like write, but runs in the background. wait waits for it to finish.
func (n testNet) startWriting(writers []*writer, nodes []string, d time.Duration) (wait func() error) {
	n.t.Helper()
	ctx := n.within(d)
	var g errgroup.Group
	for i, w := range writers {
		c := n.client(nodes[i])
		g.Go(func() error {
			tick := time.NewTicker(writePause)
			defer tick.Stop()
			if err := w.write(ctx, c, func() { <-tick.C }); ctx.Err() == nil {
				return err
			}
			return nil
		})
	}
	return g.Wait
}

// holds returns a node's entries under app/.
func (n testNet) holds(name string) map[string]gossipstate.Entry {
	n.t.Helper()
	values, err := n.client(name).List(n.within(soon), api.ListOptions{Prefix: "app/"})
	require.NoError(n.t, err)
	held := map[string]gossipstate.Entry{}
	for _, v := range values {
		held[v.Key] = gossipstate.Entry{Value: v.Value}
	}
	return held
}
