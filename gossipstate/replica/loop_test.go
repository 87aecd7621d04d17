package replica

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/membership"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// quietly configures a low-traffic node, which sends slow beats to only three neighbours.
func quietly(cfg *Config) {
	cfg.Liveness.BeatInterval = 3 * time.Second
	cfg.Liveness.BeatBudget = 32
	cfg.Neighbours = 3
	cfg.AntiEntropy = time.Minute
}

// mesh starts n fully connected nodes, and waits until they have converged and nearly all are monitored.
func (c *cluster) mesh(n int, options ...nodeOption) []*node {
	var nodes []*node
	for range n {
		x := c.start(options...)
		for _, y := range nodes {
			c.connect(x, y)
		}
		nodes = append(nodes, x)
	}
	within(c.t, time.Minute, "all agree", func() bool { return c.equal(nodes...) })
	time.Sleep(30 * time.Second)
	return nodes
}

// neighboursOf returns the number of n's beat streams.
func neighboursOf(t *testing.T, n *node) int {
	t.Helper()
	count := 0
	n.inLoop(t, func(tb *loop) { count = tb.view.Peers.Neighbours(nil) })
	return count
}

func TestQuietNodesDetectACrashWithFewNeighbours(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		nodes := c.mesh(12, withConfig(quietly))
		for _, n := range nodes {
			within(t, 2*policy.BeatRetry+membership.TickIdle, "who was given up finds another", func() bool { return neighboursOf(t, n) >= 3 })
			require.LessOrEqual(t, neighboursOf(t, n), 6)
		}
		before := nodes[0].count(CountBeat, "fresh")
		time.Sleep(time.Minute)
		require.LessOrEqual(t, nodes[0].count(CountBeat, "fresh")-before, uint64(6*20+12), "20 beats a minute of each neighbour, and a few far ones")

		victim, others := nodes[3], append(append([]*node{}, nodes[:3]...), nodes[4:]...)
		victim.crash()
		t.Logf("a silent host is dead everywhere after %v", deadEverywhere(t, 18*time.Second, victim, others...))
		time.Sleep(3 * time.Minute) // several background periods
		for _, n := range others {
			requireStatus(t, "alive", n, others...)
		}
	})
}

func TestEarlyNodesDropExcessNeighbours(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		const wanted = 3
		few := withConfig(func(c *Config) { c.Neighbours = wanted })
		var nodes []*node
		for range 12 { // each new node opens as many beat streams as it wants
			n := c.start(few)
			for _, other := range nodes {
				c.connect(n, other)
			}
			nodes = append(nodes, n)
			time.Sleep(2 * time.Second)
		}
		crowded := func() (all int) {
			for _, n := range nodes {
				all += max(0, neighboursOf(t, n)-wanted)
			}
			return all
		}
		require.Greater(t, crowded(), 4)
		unsettled := func(n *node) (is bool) { // it has too few neighbours, or two too many and could drop one
			n.inLoop(t, func(tb *loop) {
				opened := tb.view.Peers.Neighbours(func(p *policy.Peer) bool { return p.Stream.Outbound })
				is = tb.view.Peers.Neighbours(nil) < wanted || tb.view.Peers.Neighbours(nil) > wanted+1 && opened > 0
			})
			return is
		}
		settled := func(spare int) func() bool {
			return func() bool { return crowded() <= spare && !slices.ContainsFunc(nodes, unsettled) }
		}
		within(t, 2*time.Minute, "all have what they want, and one more", settled(len(nodes)))
		within(t, 30*time.Minute, "all have what they want, and hardly more", settled(4))
		for _, n := range nodes {
			requireStatus(t, "alive", n, nodes...)
			require.Zero(t, n.count(CountTransition, "suspect"))
		}
	})
}

// The hub has twice as many neighbours as it wants. It drops each of the later ones once, and keeps it when it
// reconnects.
func TestHubKeepsNeighboursThatHaveNoOtherPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		hub := c.start()
		leaves := make([]*node, policy.NeighboursMax)
		for i := range leaves {
			leaves[i] = c.start()
			c.connect(leaves[i], hub)
		}
		olderThan := func(age time.Duration) (streams int) {
			hub.inLoop(t, func(tb *loop) {
				streams = tb.view.Peers.Neighbours(func(p *policy.Peer) bool { return time.Since(p.Stream.Started) > age })
			})
			return streams
		}
		time.Sleep(liveness.GuestStay)
		require.Equal(t, len(leaves), olderThan(0))
		time.Sleep(10 * time.Minute)
		require.Equal(t, policy.NeighboursWanted, olderThan(10*time.Minute), "the others were given up")
		require.Equal(t, len(leaves), olderThan(5*time.Minute), "once")
		require.Zero(t, hub.count(CountTransition, "suspect"))
	})
}

func TestAQuietNodeAmongOthersIsJudgedByItsOwnInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		quiet := c.start(withConfig(quietly))
		nodes := []*node{quiet}
		for range 5 {
			n := c.start()
			for _, other := range nodes {
				c.connect(n, other)
			}
			nodes = append(nodes, n)
		}
		within(t, time.Minute, "all agree", func() bool { return c.equal(nodes...) })
		time.Sleep(2 * time.Minute)
		for _, n := range nodes {
			requireStatus(t, "alive", quiet, n)
			require.Zero(t, n.count(CountTransition, "suspect"))
		}
		nodes[5].crash()
		t.Logf("a lively one is dead everywhere after %v", deadEverywhere(t, 8*time.Second, nodes[5], nodes[:5]...))
	})
}

func TestIdleLoopWakesOnlyForBeatsAndDueWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const into = 50 * time.Millisecond // offset into a beat interval by which all beats have arrived
		c := newCluster(t)
		nodes := c.mesh(3)
		var onBeat time.Time
		nodes[0].inLoop(t, func(tb *loop) {
			onBeat = tb.view.Me.T0.Add(time.Duration(tb.view.Me.Beat(time.Now())+2) * tb.view.Me.Interval)
		})
		time.Sleep(time.Until(onBeat.Add(into)))

		nodes[0].opensNoSyncs(t)
		var idle, bySync, sooner, byPull time.Duration
		nodes[0].inLoop(t, func(tb *loop) {
			now := time.Now()
			pause := func() time.Duration { return tb.view.NextTick(now, tickEvery).Sub(now) }
			tb.tick(now)
			for _, l := range tb.links {
				l.SyncAt = time.Time{}
			}
			idle = pause()

			l := tb.randomLink(func(l *link) bool { return l.beats != nil && !l.Syncing })
			l.SyncAt = now.Add(membership.TickIdle / 2)
			bySync = pause()
			l.SyncAt = now
			sooner = pause()
			l.SyncAt = time.Time{}

			tb.holder.Pulls().Request(tb.view.PolicyView(now), policy.Key{}, tb.r.self, now)
			byPull = pause()
			tb.holder.Pulls().Drop(policy.Key{})
		})
		require.Equal(t, membership.TickIdle-into, idle, "nothing is due")
		require.Equal(t, membership.TickIdle/2, bySync, "a sync")
		require.Equal(t, tickEvery, sooner, "but not more often than that")
		require.Equal(t, tickEvery, byPull, "a pull")
	})
}

// Aligned beats let one wakeup serve all streams.
func TestBeatsAreDueAtWholeMultiplesOfTheInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		time.Sleep(123456 * time.Microsecond)
		a := c.start()
		time.Sleep(234567 * time.Microsecond)
		b := c.start()
		for _, n := range []*node{a, b} {
			<-n.Ready()
			n.inLoop(t, func(tb *loop) {
				require.Zero(t, tb.view.Me.T0.UnixNano()%int64(tb.view.Me.Interval))
				require.GreaterOrEqual(t, tb.view.Me.Beat(time.Now()), uint32(1), "the first one is due at once")
			})
		}
	})
}

// One of two neighbours delays its beat to send it in reply to the other's. Each must receive every beat at any clock
// offset.
func TestNeighboursHearEveryBeatHoweverTheirClocksDiffer(t *testing.T) {
	for _, ahead := range []time.Duration{0, time.Millisecond, 20 * time.Millisecond, 200 * time.Millisecond, 650 * time.Millisecond, 699 * time.Millisecond} {
		t.Run(ahead.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				nodes := c.mesh(2)
				larger := nodes[0]
				if larger.self.Compare(nodes[1].self) < 0 {
					larger = nodes[1]
				}
				larger.inLoop(t, func(tb *loop) { tb.view.Me.T0 = tb.view.Me.T0.Add(-ahead) })
				time.Sleep(5 * time.Second)
				heard := func(n *node) (at time.Time) {
					n.inLoop(t, func(tb *loop) { at = tb.randomLink(func(*link) bool { return true }).beats.Heard })
					return at
				}
				before := []uint64{nodes[0].count(CountBeat, "fresh"), nodes[1].count(CountBeat, "fresh")}
				for range 700 {
					time.Sleep(100 * time.Millisecond)
					for _, n := range nodes {
						require.Less(t, time.Since(heard(n)), 1050*time.Millisecond)
					}
				}
				for i, n := range nodes {
					require.InDelta(t, 100, n.count(CountBeat, "fresh")-before[i], 2)
				}
			})
		})
	}
}
