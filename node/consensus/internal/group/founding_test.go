package group_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
	"github.com/p2pnode/p2pnode/node/consensus/internal/grouptest"
)

// problems returns what n holds to be wrong with each voter, by name.
func problems(n *node) map[string]string {
	all := map[string]string{}
	for _, m := range n.App().Status().Members {
		if m.Problem != "" {
			all[m.Name] = m.Problem
		}
	}
	return all
}

func TestFoundingWaitsForEveryVoterAndReportsWhatIsMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := prepare(t, 3, 3)
		n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		n1.Start()
		n2.Start()
		time.Sleep(10 * time.Second)
		require.Equal(t, group.StateFounding, n1.App().Status().State)
		require.Equal(t, map[string]string{"": "has not been seen in the network"}, problems(n1))
		_, err := n1.App().Call(t.Context(), []byte("a"))
		require.EqualError(t, err, "the group is not founded yet, which takes all 3 voters; unreachable: "+n3.ID.String())

		n3.Voters = []peer.ID{n1.ID, n3.ID}
		n3.Start()
		time.Sleep(10 * time.Second)
		require.Equal(t, map[string]string{"n3": "has a different list in consensus.voters"}, problems(n1))
		require.Zero(t, c.committedGroups())

		n3.Stop()
		n3.Voters = n1.Voters
		n3.Start()
		c.settle(3)
		require.Equal(t, 1, c.committedGroups())
	})
}

// TestOneSurvivingStorePreventsASecondGroup starts, kills, wipes, partitions and misconfigures founders in random order. n1 keeps its
// disk, and is on every list.
func TestOneSurvivingStorePreventsASecondGroup(t *testing.T) {
	seeds := 6
	if testing.Short() {
		seeds = 1
	}
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rng := rand.New(rand.NewPCG(seed, 1))
				c := prepare(t, 3, 3)
				n1, list := c.Nodes[0], c.Nodes[0].Voters
				for range 24 {
					n := c.Nodes[rng.IntN(3)]
					switch step := rng.IntN(12); {
					case step < 6:
						if n.Voters = list; n != n1 && rng.IntN(6) == 0 {
							n.Voters = []peer.ID{n1.ID, n.ID}
						}
						n.Start()
					case step < 7:
						n.Kill()
					case step < 9 && n != n1:
						n.Wipe()
					case step < 10:
						c.Partition(n)
					default:
						c.Heal()
					}
					time.Sleep([]time.Duration{0, 20 * time.Millisecond, 70 * time.Millisecond, 3 * time.Second}[rng.IntN(4)])
				}
				// The fresh replacements of a lost majority see all three stores, and still must not found a group.
				var founded int
				for round := range 2 {
					founded = c.committedGroups()
					for _, n := range c.Nodes {
						if round == 1 && n != n1 || !slices.Equal(n.Voters, list) {
							n.Wipe()
						}
						n.Voters = list
					}
					c.Partition(n1) // so that the others see each other's new stores first
					for _, n := range c.Nodes {
						n.Start()
					}
					time.Sleep(time.Second)
					c.Heal()
					time.Sleep(8 * time.Second)
				}
				require.LessOrEqual(t, c.committedGroups(), 1)
				require.True(t, founded == 0 || c.leader() == nil, "one store of three has elected a leader")
			})
		})
	}
}

func TestFounderWaitsWhileContactedByAGroupItHasNoRecordOf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := prepare(t, 2, 1)
		n := c.Nodes[0]
		n.Start()
		for range 10 {
			require.NoError(t, n.App().Greet(t.Context(), c.Nodes[1].ID, group.ID{1}))
			time.Sleep(time.Second)
			require.Equal(t, "is looking for an existing group", n.App().Status().Pending)
		}
		require.Zero(t, c.committedGroups())
		c.settle(1)
	})
}

func TestResetFreesAStuckFounding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := prepare(t, 3, 3)
		n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		n1.Start()
		n3.Start()
		time.Sleep(5 * time.Second)
		n3.Wipe() // the others endorse its first store, which they still hold
		n2.Start()
		time.Sleep(5 * time.Second)
		n3.Start()
		grouptest.Within(t, time.Minute, "the status names the stuck stores", func() bool { return len(problems(n3)) == 2 && problems(n3)["n1"] == problems(n3)["n2"] })
		time.Sleep(10 * time.Second)
		require.Contains(t, problems(n3)["n1"], "consensus reset")
		require.Zero(t, c.committedGroups())

		require.NoError(t, n1.App().Reset(t.Context()))
		require.NoError(t, n2.App().Reset(t.Context()))
		c.settle(3)
	})
}

func TestAClientRefusesAGroupThatReplacedItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, 2, 1)
		voter, client := c.Nodes[0], c.Nodes[1]
		c.add(client, "a")
		client.Stop()
		require.NoError(t, voter.App().Reset(t.Context()))
		client.Start()
		time.Sleep(time.Millisecond) // it has read its accepted group, but not yet synced
		_, err := client.App().Call(t.Context(), []byte("b"))
		require.ErrorIs(t, err, group.ErrReplaced)
		require.Equal(t, group.StateReplaced, client.App().Status().State)

		require.NoError(t, client.App().Reset(t.Context()))
		c.add(client, "c")
		require.Equal(t, []string{"c"}, voter.App().items())
	})
}
