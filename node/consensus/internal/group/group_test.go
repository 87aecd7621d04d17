package group_test

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
	"github.com/p2pnode/p2pnode/node/consensus/internal/grouptest"
)

func TestAGroupServesAClientThroughTheLossOfItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		founded := uint64(time.Now().Unix())
		c := start(t, 4, 3)
		client, old := c.Nodes[3], c.leader()
		first := c.add(client, "a")
		require.Greater(t, first, founded<<20)

		_, err := client.App().Call(t.Context(), []byte("read"))
		require.NoError(t, err)
		_, err = client.App().Call(t.Context(), []byte("fail"))
		require.Equal(t, &group.RemoteError{Text: "as requested"}, err)
		_, err = client.App().Call(t.Context(), make([]byte, group.MaxMessage+1))
		require.ErrorIs(t, err, group.ErrTooLarge)
		follower := c.others(3, old)[0]
		who, err := follower.App().CallAny(t.Context(), []byte("who"))
		require.NoError(t, err)
		require.Equal(t, string(follower.ID), string(who))

		old.Kill()
		require.Greater(t, c.add(client, "b"), first)
		old.Start()
		c.settle(3)
		c.expect([]string{"a", "b"}, c.Nodes[:3]...)
	})
}

func TestALongPollOutlastsTheCallTimeoutAndFollowsTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, 4, 3)
		old, begin := c.leader(), time.Now()
		time.AfterFunc(10*time.Second, func() { old.Pause(5 * time.Second) })
		answer, err := c.Nodes[3].App().Call(t.Context(), []byte("slow"))
		require.NoError(t, err)
		require.Equal(t, "done", string(answer))
		require.Greater(t, time.Since(begin), 30*time.Second, "the request began again at the new leader")
	})
}

func TestWithoutAMajorityTheErrorNamesTheMissingVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, 4, 3)
		n1, n2, n3, client := c.Nodes[0], c.Nodes[1], c.Nodes[2], c.Nodes[3]
		n2.Kill()
		n3.Wipe()
		n3.Start()
		time.Sleep(10 * time.Second)
		for _, n := range []*node{n1, client} {
			begin := time.Now()
			_, err := n.App().Call(t.Context(), []byte("a"))
			require.ErrorIs(t, err, group.ErrNoQuorum)
			require.EqualError(t, err, "no leader was found among the 3 voters, of which 2 must be connected; unreachable: n2; running but not voting: n3")
			require.Less(t, time.Since(begin), 9*time.Second)
			require.Equal(t, group.StateNoLeader, n.App().Status().State)
		}
		_, err := client.App().Topic().Set(t.Context(), "key", []byte("value"), replica.WriteOptions{})
		require.NoError(t, err)
		grouptest.Within(t, 10*time.Second, "gossip keeps working", func() bool {
			_, err := n1.App().Topic().Get(t.Context(), "key", "")
			return err == nil
		})
		n2.Start()
		c.add(client, "b")
		c.settle(3)
	})
}

func TestADeposedLeaderNeitherCommitsNorConfirmsReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, 3, 3)
		old := c.leader()
		rest := c.others(3, old)
		c.Partition(old)
		var calls sync.WaitGroup
		for _, request := range []string{"read", "lost"} {
			calls.Go(func() {
				_, err := old.App().Call(t.Context(), []byte(request))
				assert.ErrorIs(t, err, group.ErrNoQuorum, request)
			})
		}
		c.add(rest[0], "a")
		calls.Wait()
		c.Heal()
		c.settle(3)
		c.expect([]string{"a"}, c.Nodes...)
	})
}

func TestTheFailureDetectorStartsTheElectionButAnAccusationAloneDoesNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const electionTimeout = 6 * time.Second
		c := start(t, 3, 3, func(_ *node, cfg *group.Config) { cfg.ElectionTimeout = electionTimeout })
		old := c.leader()
		rest := c.others(3, old)
		term := old.App().Status().Term
		for _, n := range rest {
			n.App().Suspect(old.ID)
		}
		time.Sleep(2 * electionTimeout)
		require.Equal(t, term, rest[0].App().Status().Term)
		require.Zero(t, rest[0].App().Counters().Failovers)

		time.Sleep(5 * electionTimeout) // the real statuses are read again
		old.Kill()
		grouptest.Within(t, electionTimeout*5/6, "a leader is elected before Raft's own timeout", func() bool { return c.leader() != nil })
		require.Positive(t, rest[0].App().Counters().Failovers)
	})
}

func TestLeaderThatStopsGracefullyTransfersLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, 3, 3)
		old, begin := c.leader(), time.Now()
		old.App().StepDown(t.Context())
		old.Kill()
		c.add(c.others(3, old)[0], "a")
		require.Less(t, time.Since(begin), 200*time.Millisecond)
	})
}

func TestConcurrentProposalsShareWritesAndGetTheirOwnResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		c := start(t, 3, 3, func(_ *node, cfg *group.Config) {
			cfg.BeforeStep = func() { // stands for the time that a sync takes
				if slow.Load() {
					time.Sleep(time.Millisecond)
				}
			}
		})
		slow.Store(true)
		leader := c.leader()
		before, indexes := leader.App().Counters().Writes, make([]uint64, 256)
		var writers sync.WaitGroup
		for i := range indexes {
			writers.Go(func() { indexes[i] = c.add(leader, strconv.Itoa(i)) })
		}
		writers.Wait()
		require.LessOrEqual(t, leader.App().Counters().Writes-before, uint64(2))
		for position, item := range leader.App().items() {
			i, _ := strconv.Atoi(item)
			require.Equal(t, slices.Min(indexes)+uint64(position), indexes[i])
		}
	})
}

func TestInAnOpenNetworkOnlyListedClientsWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var listed peer.ID
		c := prepare(t, 3, 1, func(_ *node, cfg *group.Config) { cfg.AnyClient, cfg.Clients = false, []peer.ID{listed} })
		listed = c.Nodes[1].ID
		for _, n := range c.Nodes {
			n.Start()
		}
		c.settle(1)
		c.add(c.Nodes[1], strings.Repeat("x", group.MaxMessage))
		reader := c.Nodes[2].App()
		for _, size := range []int{1, group.MaxMessage} {
			_, err := reader.Call(t.Context(), make([]byte, size))
			require.ErrorIs(t, err, group.ErrNotClient)
		}
		_, err := reader.Call(t.Context(), []byte("read"))
		require.NoError(t, err)
		require.ErrorIs(t, reader.AddVoter(t.Context(), c.Nodes[2].ID), group.ErrRefused)
	})
}

func TestWithoutVotersTheLayerCostsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := prepare(t, 1, 0)
		n := c.Nodes[0]
		n.Start()
		time.Sleep(10 * time.Second)
		_, err := n.App().Call(t.Context(), nil)
		require.ErrorIs(t, err, group.ErrNotConfigured)
		require.ErrorIs(t, n.App().Recover(t.Context()), group.ErrNotConfigured)
		require.Equal(t, group.StateOff, n.App().Status().State)
		require.NotRegexp(t, "raft|consensus", n.Replica().Host().Mux().Protocols())
		_, err = n.App().Topic().Get(t.Context(), group.Key, n.ID)
		require.ErrorIs(t, err, replica.ErrNotFound)
		files, err := filepath.Glob(filepath.Join(n.Dir, "consensus*"))
		require.NoError(t, err)
		require.Empty(t, files)
	})
}

func TestAMalformedRecordIsCountedAndReadAsAbsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := prepare(t, 2, 2)
		n1, n2 := c.Nodes[0], c.Nodes[1]
		n2.Voters = nil
		n1.Start()
		n2.Start()
		_, err := n2.App().Topic().Set(t.Context(), group.Key, []byte("nonsense"), replica.WriteOptions{})
		require.NoError(t, err)
		grouptest.Within(t, time.Minute, "the record is counted", func() bool { return n1.App().Counters().Malformed == 1 })
		time.Sleep(time.Second)
		require.Contains(t, problems(n1)["n2"], "publishes no store")
	})
}
