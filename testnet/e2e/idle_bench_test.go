package e2e

import (
	"crypto/ed25519"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

const (
	idleNodes = 5
	idleFor   = 30 * time.Second // duration of the measurement
)

// BenchmarkIdle measures the CPU time and the largest resident memory of five idle nodes, for various numbers of
// members. The other members are signed state without a process, and are not suspected before the benchmark ends. The
// cost of relaying their beats is therefore left out, but it reaches its budget at 15 members and does not grow
// further.
func BenchmarkIdle(b *testing.B) {
	for _, members := range []int{idleNodes, 1000, 10_000} {
		b.Run(fmt.Sprint(members), func(b *testing.B) {
			n := up(b, idleNodes)
			if members > idleNodes {
				n.restartWith(n.farMembers(members - idleNodes))
			}
			n.awaitAlive(members)
			r, err := testnet.Status(b.Context(), n.o)
			require.NoError(b, err)
			for b.Loop() {
				before := cpuTime(b, r.Nodes)
				<-time.After(idleFor)
				used := cpuTime(b, r.Nodes) - before
				var rss []int
				for _, node := range r.Nodes {
					rss = append(rss, residentKiB(b, node.PID))
				}
				b.ReportMetric(float64(slices.Max(rss))/1024, "MiB-rss")
				b.ReportMetric(100*used.Seconds()/idleFor.Seconds()/idleNodes, "%-core")
			}
			b.ReportMetric(0, "ns/op")
			n.awaitAlive(members)
		})
	}
}

// awaitAlive waits until every node sees the given number of live members.
func (n testNet) awaitAlive(alive int) {
	for _, name := range n.names() {
		n.until(n.within(soon), name, "all to be alive", func(s api.Status) bool { return s.Members.Alive == alive })
	}
}

// farMembers returns store writes with the state on members of count new identities.
func (n testNet) farMembers(count int) (copies []store.Write) {
	state := gossipstate.New(gossipstate.DefaultConfig(wire.Domain{Network: n.l.Network(), Topic: wire.Members}))
	now := time.Now()
	for i := range count {
		public, key, err := ed25519.GenerateKey(nil)
		require.NoError(n.t, err)
		id := wire.ID(public)
		chain := liveness.NewChain(id, 1, [16]byte{}, wire.MaxStrand)
		self := gossipstate.Self{
			ID: id, Generation: 1, BeatAnchor: chain.Anchor(), BeatLength: chain.Length(),
			BeatT0: uint64(now.UnixMilli()), BeatInterval: liveness.DefaultConfig().BeatInterval,
		}
		name := []gossipstate.Mutation{{Key: "node.name", Value: fmt.Append(nil, "far", i)}}
		p, err := state.Prepare(self, name, func(message []byte) []byte { return ed25519.Sign(key, message) }, now, 0)
		require.NoError(n.t, err)
		copies = append(copies, store.Write{Topic: wire.Members, Owner: id, Signed: p.Signed(), Put: p.Entries(), LastLife: now})
	}
	return copies
}

// restartWith restarts every node with the copies added to its store.
func (n testNet) restartWith(copies []store.Write) {
	for _, name := range n.names() {
		n.terminate(name)
		st, _, err := store.Open(filepath.Join(n.l.Home(name), "state.db"), time.Now())
		require.NoError(n.t, err)
		require.NoError(n.t, st.Commit(copies))
		require.NoError(n.t, st.Close())
		_, err = testnet.Restart(n.t.Context(), n.o, name)
		require.NoError(n.t, err)
	}
}
