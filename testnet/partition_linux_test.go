package testnet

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

// partitionEnv is how long TestHalvesThatWroteBecomeOneAgain parts them; default 10s. After some 35 s libp2p has closed all
// connections between them.
const partitionEnv = "P2PNODE_TEST_PARTITION"

func TestHalvesThatWroteBecomeOneAgain(t *testing.T) {
	t.Parallel()
	parted := 10 * time.Second
	if text := os.Getenv(partitionEnv); text != "" {
		var err error
		parted, err = time.ParseDuration(text)
		require.NoError(t, err)
	}
	n := upLANOf(t, node.ProfileWAN, 6) // no mDNS: nodes find others only through those that they know
	writers := newWriters(n.lab.Hosts())
	n.write(writers, n.names(), 2*time.Second)
	n.agree(n.within(soon))
	n.kept(writers) // also what was under way at the end

	// Four writers go on at a node of the other half: they change and delete what that half can hear nothing of.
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

// writePause is that of a writer between two writes.
const writePause = 20 * time.Millisecond

// write has each writer write at its node for d.
func (n testNet) write(writers []*writer, nodes []string, d time.Duration) {
	n.t.Helper()
	require.NoError(n.t, n.startWriting(writers, nodes, d)())
}

// startWriting is write for a test that does other things meanwhile, and then waits for the end.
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

// holds is what a node holds under app/.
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
