package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// sightings records the false suspicions and deaths of healthy members in a world.
type sightings struct {
	*world
	ill      map[int]bool // members that are not healthy, and may be declared dead
	suspects map[int]map[int]bool
	views    int      // suspicions, counted once for each observer
	episodes int      // suspicions, counted once however many nodes observed them
	reasons  []string // the reason for each episode, for failure messages
	dead     []sighting
	last     map[int]map[liveness.Status]time.Duration // by member and status, when a node last reported that status
	excused  map[[2]int]bool                           // observers and members between which there is no path
	apart    []int                                     // partitioned nodes; each side may declare the other dead
}

// sighted discards the transitions so far, and starts recording. ill lists the members that may be declared dead.
func (w *world) sighted(ill ...int) *sightings {
	w.transitions()
	s := &sightings{
		world: w, ill: map[int]bool{}, suspects: map[int]map[int]bool{}, last: map[int]map[liveness.Status]time.Duration{},
	}
	for _, node := range ill {
		s.ill[node] = true
	}
	return s
}

// watch runs the network for d, and records the transitions.
func (s *sightings) watch(d time.Duration) {
	s.t.Helper()
	for end := s.Now() + d; s.Now() < end; {
		s.run(min(10*time.Second, end-s.Now()))
		for _, seen := range s.transitions() {
			s.note(seen)
		}
	}
}

func (s *sightings) note(seen sighting) {
	if s.last[seen.Member] == nil {
		s.last[seen.Member] = map[liveness.Status]time.Duration{}
		s.suspects[seen.Member] = map[int]bool{}
	}
	s.last[seen.Member][seen.To] = seen.At
	by := s.suspects[seen.Member]
	switch {
	case s.excused[[2]int{seen.By, seen.Member}]:
	case slices.Contains(s.apart, seen.By) != slices.Contains(s.apart, seen.Member):
	case s.ill[seen.Member] || seen.Generation != s.generationOf(seen.Member): // expected, or about an earlier process
	case seen.From == 0 && seen.At == s.nodes[seen.By].since: // a stored verdict, which was checked when it was made
	case seen.To == liveness.Suspect:
		if s.views++; len(by) == 0 {
			s.episodes++
			s.reasons = append(s.reasons, s.reasonOf(seen))
		}
		by[seen.By] = true
	case seen.To == liveness.Dead:
		if !slices.ContainsFunc(s.dead, func(d sighting) bool { return d.Member == seen.Member }) {
			s.t.Logf("dead at %s", s.reasonOf(seen))
		}
		s.dead = append(s.dead, seen)
	default:
		delete(by, seen.By)
	}
}

// reasonOf returns the reason that the observer recorded for a transition.
func (s *sightings) reasonOf(seen sighting) string {
	if p := s.nodes[seen.By].proc; p != nil {
		for _, tr := range p.Live.Story(s.nodes[seen.Member].id) {
			if tr.To != seen.To || tr.At.Sub(epoch) != seen.At {
				continue
			}
			var accusers []int
			for _, id := range tr.Accusers {
				accusers = append(accusers, s.byID[id].index)
			}
			return fmt.Sprintf("%s: %d of %d: %s; accusers %v", seen.At, seen.By, seen.Member, tr.Reason, accusers)
		}
	}
	return fmt.Sprintf("%s: %d of %d", seen.At, seen.By, seen.Member)
}

// requireNobodyDied checks that no healthy member was ever declared dead, and that none is still suspect.
func (s *sightings) requireNobodyDied() {
	s.t.Helper()
	require.Empty(s.t, s.dead, s.seed())
	for i, n := range s.nodes {
		if n.proc == nil || s.ill[i] {
			continue
		}
		for _, v := range s.Members(i) {
			fine := s.ill[v.Node] || v.Status == liveness.Alive
			require.True(s.t, fine, "node %d: %d is %s, by %v; %s", i, v.Node, v.Status, v.Accusers, s.seed())
		}
	}
}

// requireDead checks that all running nodes marked node as suspect and as dead within the given times after at.
func (s *sightings) requireDead(node int, at, suspect, dead time.Duration) {
	s.t.Helper()
	for i := range s.nodes {
		if !s.Up(i) {
			continue
		}
		for _, v := range s.Members(i) {
			found := v.Node != node || v.Status == liveness.Dead
			require.True(s.t, found, "node %d: %d is %s, by %v; %s", i, node, v.Status, v.Accusers, s.seed())
		}
	}
	require.LessOrEqual(s.t, s.last[node][liveness.Suspect]-at, suspect, "suspect everywhere; %s", s.seed())
	require.LessOrEqual(s.t, s.last[node][liveness.Dead]-at, dead, "dead everywhere; %s", s.seed())
}

// healthy returns a network of n nodes that have found neighbours and caught up.
func healthy(t tester, n int, change func(*Config)) *world {
	cfg := DefaultConfig(1, n)
	cfg.BeatLength = 200 // cheap to compute, and renewed after a minute and a half
	change(&cfg)
	w := newWorld(t, cfg)
	w.within(time.Minute, func() bool {
		for i := range w.members() {
			if w.Count(i, liveness.Alive) != w.members() {
				return false
			}
		}
		return true
	}, "all know all")
	w.run(2*time.Second + min(w.nodes[0].proc.Live.Period(), liveness.MaxCatchUp))
	return w
}

func asIs(*Config) {}

func TestCrashIsDetectedEverywhereInTime(t *testing.T) {
	for name, crash := range map[string]func(w *world, node int){
		"the process alone": func(w *world, node int) { w.Kill(node) },
		"the whole machine": func(w *world, node int) { w.Vanish(node) },
	} {
		t.Run(name, func(t *testing.T) {
			w := healthy(t, large(50), asIs)
			for _, node := range []int{3, 7} {
				s := w.sighted(3, 7)
				at := w.Now()
				crash(w, node)
				s.watch(7*time.Second + 130*time.Millisecond)
				s.requireDead(node, at, 2500*time.Millisecond, 6*time.Second)
				s.requireNobodyDied()
			}
		})
	}
}

func TestCrashIsDetectedInVerySmallNetworks(t *testing.T) {
	for n := 2; n <= 4; n++ {
		w := healthy(t, n, asIs)
		s := w.sighted(0)
		at := w.Now()
		w.Vanish(0)
		s.watch(9 * time.Second)
		s.requireDead(0, at, 2500*time.Millisecond, 8*time.Second)
		s.requireNobodyDied()
	}
}

// With up to a fifth of all packets lost, false accusations are rare, and always refuted.
func TestPacketLossCausesFewAccusationsAndNoDeath(t *testing.T) {
	for _, loss := range []float64{0.05, 0.2} {
		t.Run(fmt.Sprint(loss), func(t *testing.T) {
			w := healthy(t, large(50), func(c *Config) { c.Loss = loss })
			s := w.sighted()
			s.watch(time.Minute)
			s.requireNobodyDied()
			hours := float64(len(w.nodes)) / 60
			require.LessOrEqual(t, float64(s.episodes), max(1, hours), "%v in %.1f node-hours; %s", s.reasons, hours, w.seed())
		})
	}
}

// Nodes that are paused for 4 s of every 10 s are never declared dead, and do not prevent the detection of a real
// crash.
func TestRepeatedlyFrozenNodesAreNotDeclaredDead(t *testing.T) {
	t.Parallel()
	w := healthy(t, large(200), func(c *Config) { c.Latency, c.Loss = 50*time.Millisecond, 0.05 })
	s := w.sighted()
	rounds := 6
	for round := range rounds {
		for node := range 5 {
			w.freezeNode(4+node, 4*time.Second)
		}
		if round == rounds-1 {
			break
		}
		s.watch(10 * time.Second)
	}
	s.ill[3] = true
	at := w.Now()
	w.Vanish(3)
	s.watch(30 * time.Second)
	s.requireDead(3, at, 30*time.Second, 30*time.Second)
	s.requireNobodyDied()
}

// Writes need no priority: while one member a second is replaced, a write still reaches all others within 5 s.
func TestChurnDoesNotStarveWrites(t *testing.T) {
	t.Parallel()
	const step = 5 // nodes replaced in each step, and its length in seconds
	n := large(100)
	w := healthy(t, n, func(c *Config) { c.Latency, c.Loss = 50*time.Millisecond, 0.05 })
	places := upTo(0, n)
	for first := 0; first+step <= n; first += step {
		stay := slices.Concat(places[first+step:], places[:first])
		key := fmt.Sprint("key/", first)
		w.set(stay[0], key, "news")
		for place := first; place < first+step; place++ {
			places[place] = w.Replace(places[place])
			w.run(time.Second)
		}
		for _, node := range stay {
			value, _ := w.Get(node, key, stay[0])
			require.Equal(t, "news", value, "node %d; %s", node, w.seed())
		}
	}
}

func TestAPartitionIsSeenAndHeals(t *testing.T) {
	n := large(40)
	w := healthy(t, n, asIs)
	side := upTo(0, n/2)
	w.Partition(side)
	w.run(time.Minute)
	for i := range n {
		require.Equal(t, n/2, w.Count(i, liveness.Dead), "node %d: the other side; %s", i, w.seed())
		require.Equal(t, n/2, w.Count(i, liveness.Alive), "node %d: its own; %s", i, w.seed())
	}
	w.Heal()
	w.within(20*time.Second, func() bool {
		return w.everywhere(func(int) liveness.Status { return liveness.Alive })
	}, "all are alive everywhere")
	s := w.sighted()
	s.watch(20 * time.Second)
	s.requireNobodyDied()
	require.Zero(t, s.views, w.seed())
}

// A node that accuses all members, always citing their newest beats, causes no death and is soon ignored.
func TestFalseAccuserCausesNoDeath(t *testing.T) {
	w := healthy(t, large(40), asIs)
	w.accuseFalsely(0)
	s := w.sighted()
	s.watch(30 * time.Second)
	require.Positive(t, s.views, "it was believed at first; %s", w.seed())
	s.ill[0], s.ill[1] = true, true
	at := w.Now()
	w.Vanish(1)
	s.watch(10 * time.Second)
	s.requireDead(1, at, 10*time.Second, 10*time.Second)
	require.Empty(t, s.dead, w.seed())
	require.Less(t, s.views, 40*len(w.nodes)*len(w.nodes)/2, "%s", w.seed())
}

// A full quorum falsely reports that every member's port refuses connections, in a network where that would shorten the
// timeout to 200 ms.
func TestQuorumOfFalseAccusersCausesNoDeathInATrustedNetwork(t *testing.T) {
	w := healthy(t, large(40), func(c *Config) { c.Liveness.Trusting, c.Latency = true, 200*time.Millisecond })
	for node := range liveness.MaxQuorum {
		w.accuseFalsely(node)
	}
	s := w.sighted()
	s.watch(20 * time.Second)
	require.Positive(t, s.views, "they were believed at first; %s", w.seed())
	require.Empty(t, s.dead, w.seed())
}

// Replayed beats neither revive a dead member nor prevent the detection of a crash.
func TestReplayedBeatsAreNoProofOfLife(t *testing.T) {
	w := healthy(t, large(40), asIs)
	w.replayBeats(0)
	w.run(10 * time.Second)
	s := w.sighted(1)
	at := w.Now()
	w.Kill(1)
	s.watch(30 * time.Second)
	s.requireDead(1, at, 2500*time.Millisecond, 6*time.Second)
	s.requireNobodyDied()
}

// Half of the nodes lose power at once. The others stay connected, and must detect all the failures.
func TestHalfOfTheNetworkThatFailsAtOnceIsFoundDead(t *testing.T) {
	for name, crash := range map[string]func(w *world, node int){
		"processes": func(w *world, node int) { w.Kill(node) },
		"machines":  func(w *world, node int) { w.Vanish(node) },
	} {
		t.Run(name, func(t *testing.T) {
			n := large(40)
			w := healthy(t, n, asIs)
			for i := range n / 2 {
				crash(w, i)
			}
			s := w.sighted(upTo(0, n/2)...)
			s.watch(time.Minute)
			for i := n / 2; i < n; i++ {
				require.Equal(t, n/2, w.Count(i, liveness.Dead), "node %d; %s", i, w.seed())
			}
			s.requireNobodyDied()
		})
	}
}

// The leaves are connected only to the hub, which crashes with them, so none of their neighbours survives.
func TestAHubThatDiesWithItsLeavesIsFoundDead(t *testing.T) {
	const leaves = 6
	n := large(60)
	cfg := DefaultConfig(1, n)
	cfg.BeatLength = 200
	s, err := New(cfg)
	require.NoError(t, err)
	s.edges = nil
	for _, node := range s.nodes {
		node.edges = nil
	}
	for i := 1; i <= leaves; i++ {
		s.link(s.nodes[0], s.nodes[i])
	}
	for i := leaves + 1; i < n; i++ {
		for _, to := range []int{i + 1, i + 2} {
			if to < n {
				s.link(s.nodes[i], s.nodes[to])
			}
		}
	}
	s.link(s.nodes[0], s.nodes[leaves+1])
	s.link(s.nodes[0], s.nodes[n-1])
	w := &world{t: t, Sim: s, shared: map[string]claim{}, owned: map[ownedKey]claim{}}
	w.within(time.Minute, func() bool { return w.Converged() && w.Count(0, liveness.Alive) == n }, "all know all")
	w.run(20 * time.Second)
	dead := upTo(0, leaves+1)
	seen := w.sighted(dead...)
	for _, node := range dead {
		w.Vanish(node)
	}
	seen.watch(2 * time.Minute) // no survivor monitored the leaves directly, so this takes several background periods of 21 s
	for i := leaves + 1; i < n; i++ {
		require.Equal(t, leaves+1, w.Count(i, liveness.Dead), "node %d; %s", i, w.seed())
	}
	seen.requireNobodyDied()
}

// The smallest relay budget gives 24 members a background period of 87 s, so silence alone would take over four minutes.
func TestATrustedNetworkSoonFindsAMemberThatFailsWithAllItsNeighbours(t *testing.T) {
	t.Parallel()
	seeds(t, 3, func(t *testing.T, seed uint64) {
		w := healthy(t, 24, func(c *Config) {
			c.Seed, c.BeatLength, c.Liveness.Trusting, c.Liveness.BeatBudget = seed, 600, true, 32
		})
		require.Zero(t, w.Total().Dials, "an idle network makes no probes")
		failed := []int{0}
		for _, m := range w.Members(0) {
			if m.Neighbour {
				failed = append(failed, m.Node)
			}
		}
		s, at := w.sighted(failed...), w.Now()
		for _, node := range failed {
			w.Vanish(node)
		}
		s.watch(30 * time.Second)
		s.requireDead(0, at, 30*time.Second, 30*time.Second)
		s.requireNobodyDied()
		require.Zero(t, s.episodes, s.reasons)
		t.Log("dead everywhere after", s.last[0][liveness.Dead]-at)
	})
}
