package consensus

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/node/consensus/internal/grouptest"
	"github.com/p2pnode/p2pnode/node/internal/fsm"
	"github.com/p2pnode/p2pnode/testnet/testkit/linearize"
)

var historySeeds = flag.Uint64("history-seeds", 2, "seeds to run in TestHistoriesAreLinearizable")

// historyNode lets the clients of package linearize use a Client.
type historyNode struct{ *Client }

func (n historyNode) Append(ctx context.Context, payload, id string, token uint64) (uint64, error) {
	o := AppendOptions{ID: id}
	if token != 0 {
		o.Fence = Fence{"register", token}
	}
	a, err := n.Client.Append(ctx, "history", []byte(payload), o)
	if errors.Is(err, ErrNotHolder) {
		return 0, nil
	}
	return a.Seq, err
}

func (n historyNode) Campaign(ctx context.Context) (linearize.Lease, error) {
	return n.Client.Campaign(ctx, "register", nil, fsm.MinTTL)
}

func (n historyNode) Holder(ctx context.Context) (uint64, error) {
	holders, err := n.Locks(ctx, LocksOptions{Name: "register", Consistent: true})
	if len(holders) == 0 {
		return 0, err
	}
	return holders[0].Token, err
}

// nemesis injects one fault at a time and repairs it.
type nemesis struct {
	testCluster
	rng *rand.Rand
}

func (n nemesis) sleep(least, most time.Duration) {
	time.Sleep(least + time.Duration(n.rng.Int64N(int64(most-least))))
}

// holder waits for a node that holds the lock.
func (n nemesis) holder() (holder *testNode) {
	grouptest.Within(n.t, time.Minute, "a holder", func() bool {
		holders, _ := n.leader().App().Locks(n.t.Context(), LocksOptions{Consistent: true})
		for _, holder = range n.Nodes {
			if len(holders) > 0 && holders[0].Peer == holder.ID {
				return true
			}
		}
		return false
	})
	return holder
}

func (n nemesis) kill(nodes ...*testNode) {
	for _, node := range nodes {
		node.Kill()
	}
	n.sleep(0, 3*time.Second)
	for _, node := range nodes {
		node.Start()
	}
}

func (n nemesis) pause(node *testNode) {
	node.Pause(4 * time.Second)
	time.Sleep(4 * time.Second)
}

func (n nemesis) partition(nodes ...*testNode) {
	n.Partition(nodes...)
	n.sleep(3*time.Second, 6*time.Second)
	n.Heal()
}

// replaceLeader makes a new node a voter and removes the leader, which remains a client.
func (n nemesis) replaceLeader() {
	added := n.Add()
	grouptest.Within(n.t, time.Minute, "a new voter", func() bool { return n.leader().App().AddVoter(n.t.Context(), added.ID) == nil })
	old := n.leader()
	grouptest.Within(n.t, time.Minute, "the removal of the leader", func() bool {
		_ = added.App().RemoveVoter(n.t.Context(), old.ID) // it may fail although it took effect
		view, _ := added.App().group.View()
		return !slices.Contains(view.Voters, old.ID)
	})
}

func (n nemesis) faults() []func() {
	return []func(){
		func() { n.kill(n.leader()) },
		func() { n.partition(n.leader(), n.holder()) },
		func() { n.pause(n.leader()) },
		n.replaceLeader,
		func() { n.kill(n.holder()) },
		func() { n.kill(n.Nodes...) },
		func() { n.pause(n.holder()) },
		func() { n.partition(n.leader()) },
		func() { n.partition(n.holder()) },
	}
}

// subscriber reads the log on one node, and resumes from its cursor when that node restarts.
type subscriber struct {
	mu       sync.Mutex
	payloads []string
	fault    error
}

func (s *subscriber) run(ctx context.Context, node *testNode) {
	for at := (Cursor{}); wait.Sleep(ctx, retryInterval); {
		for d, err := range node.App().Read(ctx, at) {
			if err != nil {
				break
			}
			s.mu.Lock()
			if d.Record == nil || d.Record.Seq != at.Seq+1 {
				s.fault = fmt.Errorf("%s got %+v after record %d", node.Name, d, at.Seq)
			} else {
				s.payloads = append(s.payloads, string(d.Record.Payload))
			}
			s.mu.Unlock()
			at = d.Cursor
		}
	}
}

// await returns the first n payloads.
func (s *subscriber) await(t *testing.T, n uint64) (payloads []string) {
	grouptest.Within(t, 2*time.Minute, "all records", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		require.NoError(t, s.fault)
		payloads = s.payloads
		return uint64(len(payloads)) >= n
	})
	return payloads[:n]
}

func TestHistoriesAreLinearizable(t *testing.T) {
	seeds := *historySeeds
	if testing.Short() {
		seeds = 1
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inCluster(t, 4, func(t *testing.T, c testCluster) { checkHistory(t, c, seed) })
		})
	}
}

func checkHistory(t *testing.T, c testCluster, seed uint64) {
	nodes := slices.Clone(c.Nodes)
	subscribers := make([]subscriber, len(nodes))
	for i, node := range nodes {
		go subscribers[i].run(t.Context(), node)
	}
	h, stop := linearize.Start(t.Context(), linearize.Workload{
		Nodes: len(nodes), Node: func(i int) linearize.Node { return historyNode{nodes[i].App()} }, Seed: seed, Pause: 200 * time.Millisecond,
	})
	defer stop()
	n := nemesis{c, rand.New(rand.NewPCG(seed, 0))}
	faults := n.faults()
	if testing.Short() {
		faults = faults[:4]
	}
	n.rng.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	for _, fault := range faults {
		fault()
		appends, writes := h.Appends.Load(), h.Writes.Load()
		grouptest.Within(t, 2*time.Minute, "progress after a fault", func() bool { return h.Appends.Load() > appends+4 && h.Writes.Load() > writes })
		n.sleep(0, time.Second)
	}
	grouptest.Within(t, time.Minute, "a write with an old token", func() bool { return h.Refusals.Load() > 0 })
	stop()

	head, err := c.leader().App().Head(t.Context())
	require.NoError(t, err)
	log := subscribers[0].await(t, head.Seq)
	for i := range subscribers {
		require.Equal(t, log, subscribers[i].await(t, head.Seq), nodes[i].Name)
	}
	require.NoError(t, h.Check(log))
	t.Logf("%d records, %d grants, %d fenced writes, %d refused", len(log), h.Grants.Load(), h.Writes.Load(), h.Refusals.Load())
}
