package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/testnet"
)

// voterNet is a testnet whose nodes n1 to n3 have founded a group.
type voterNet struct {
	testNet
	clients map[string]*api.Client
}

var founders = []string{"n1", "n2", "n3"}

func upGroup(t testing.TB, nodes int) voterNet {
	o := real(t)
	o.Voters = len(founders)
	n := voterNet{upWith(t, o, nodes), map[string]*api.Client{}}
	for i := range nodes {
		name := fmt.Sprint("n", i+1)
		n.clients[name] = n.client(name)
	}
	return n
}

// healthy waits until the named nodes are the voters, run Raft, and agree on the leader and the index. It returns the leader and the rest.
func (n voterNet) healthy(ctx context.Context, voters ...string) (leader string, followers []string) {
	n.t.Helper()
	n.poll(ctx, fmt.Sprint("the voters ", voters), func() (any, bool) {
		var first api.ConsensusStatus
		leader = ""
		for i, name := range voters {
			s, err := n.clients[name].Consensus(ctx)
			if i == 0 {
				first = s
			}
			troubled := slices.ContainsFunc(s.Voters, func(v api.ConsensusVoter) bool { return v.Problem != "" })
			if err != nil || troubled || len(s.Voters) != len(voters) || s.Index == 0 || s.Index != first.Index || s.Leader != first.Leader {
				return s, false
			}
			if s.Role == consensus.RoleLeader {
				leader = name
			}
		}
		return first, leader != ""
	})
	return leader, slices.DeleteFunc(slices.Clone(voters), func(name string) bool { return name == leader })
}

// commit appends a record through a node, as often as it takes, and returns its number.
func (n voterNet) commit(ctx context.Context, name, id string) (seq int) {
	n.t.Helper()
	n.poll(ctx, "the record "+id, func() (any, bool) {
		sent, err := n.clients[name].Broadcast(ctx, "test", []byte(id), api.BroadcastOptions{Order: api.OrderTotal, ID: id})
		seq = int(sent.Seq)
		return err, err == nil
	})
	return seq
}

// each calls Kill or Restart for the named nodes.
func (n voterNet) each(ctx context.Context, act func(context.Context, testnet.Options, string) (testnet.Node, error), names ...string) {
	n.t.Helper()
	for _, name := range names {
		_, err := act(ctx, n.o, name)
		require.NoError(n.t, err)
	}
}

func TestAGroupSurvivesAKilledLeaderALostDiskAndALostMajority(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("waits for several elections and for a request to fail")
	}
	n := upGroup(t, 4)
	ctx := n.within(10 * time.Minute)
	require.Equal(t, 1, n.commit(ctx, "n4", "first"))

	wiped, others := n.healthy(ctx, founders...)
	n.each(ctx, testnet.Kill, wiped)
	require.Equal(t, 2, n.commit(ctx, "n4", "without the first leader"))

	for _, file := range []string{"consensus.db", "consensus.pin", "state.db"} {
		require.NoError(t, os.Remove(filepath.Join(n.l.Home(wiped), file)))
	}
	n.each(ctx, testnet.Restart, wiped)
	n.healthy(ctx, founders...)
	n.each(ctx, testnet.Kill, others[0])
	require.Equal(t, 3, n.commit(ctx, wiped, "with the vote of the wiped voter"))

	n.each(ctx, testnet.Kill, others[1])
	n.poll(ctx, "an error that names the lost voters", func() (any, bool) {
		_, err := n.clients["n4"].Lock(ctx, "any", true)
		e, ok := err.(*api.Error)
		return err, ok && e.Code == node.CodeNoQuorum && strings.Contains(e.Detail, others[0]) && strings.Contains(e.Detail, others[1])
	})
	n.set("n4", "gossip", "works")
	n.sees(ctx, wiped, "gossip", "works")

	n.poll(ctx, "the recovery", func() (any, bool) {
		out, code := n.run(wiped, "", "consensus", "recover", "--yes")
		s, _ := n.clients[wiped].Consensus(ctx)
		return fmt.Sprint(out, code), s.Predecessor != ""
	})
	require.Equal(t, 4, n.commit(ctx, "n4", "in the successor"))
	require.Equal(t, 1, n.commit(ctx, "n4", "first"), "the successor knows the old records")

	// The old voters return one at a time, so that they never form a majority of the old group.
	for _, name := range others {
		n.each(ctx, testnet.Restart, name)
		n.poll(ctx, name+" to be added", func() (any, bool) {
			out, code := n.run(wiped, "", "consensus", "add", name)
			return out, code == 0
		})
	}
	n.healthy(ctx, founders...)
	n.each(ctx, testnet.Kill, wiped)
	require.Equal(t, 5, n.commit(ctx, "n4", "without the survivor"))
}

// BenchmarkLeaderKill measures the time from kill -9 of the leader until a follower has committed a record.
func BenchmarkLeaderKill(b *testing.B) {
	n := upGroup(b, 3)
	ctx := n.within(time.Hour)
	var took []time.Duration
	for i := 0; b.Loop(); i++ {
		time.Sleep(3 * time.Second) // until the failure detector has learned the TCP ports of its neighbours
		leader, followers := n.healthy(ctx, founders...)
		p, err := n.l.Process(leader)
		require.NoError(b, err)
		begin := time.Now()
		require.NoError(b, p.Signal(syscall.SIGKILL))
		n.commit(ctx, followers[0], fmt.Sprint(i))
		took = append(took, time.Since(begin).Round(time.Millisecond))
		n.each(ctx, testnet.Restart, leader)
	}
	slices.Sort(took)
	b.Log(took)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(took[len(took)/2].Seconds(), "median-s")
	b.ReportMetric(took[len(took)-1].Seconds(), "max-s")
}

// BenchmarkTotalOrder measures the records of 100 B that 256 writers commit through the HTTP APIs of three voters.
func BenchmarkTotalOrder(b *testing.B) {
	n := upGroup(b, 3)
	var left atomic.Int64
	left.Store(int64(b.N))
	var writers sync.WaitGroup
	b.ResetTimer()
	for i := range 256 {
		c := n.client(founders[i%len(founders)])
		writers.Go(func() {
			for left.Add(-1) >= 0 {
				if _, err := c.Broadcast(b.Context(), "test", make([]byte, 100), api.BroadcastOptions{Order: api.OrderTotal}); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	writers.Wait()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "records/s")
}
