package node

import (
	"flag"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

var worldScale = flag.Bool("world-scale", false, "run TestWorldwideScale")

// TestWorldwideScale measures the bytes and the CPU time that each node spends on forming a network, on idling, and on a change, a join
// and a crash. Run it with several sizes, to see how each grows. The later figures leave out the idle cost, so -world-settle must cover
// the forming of the trees: one minute is too short for 128 nodes.
//
//	go test ./node -run WorldwideScale -v -world-scale -world-nodes 32
func TestWorldwideScale(t *testing.T) {
	t.Parallel()
	if !*worldScale {
		t.Skip("runs only with -world-scale")
	}
	const phase = 20 * time.Second
	o := worldOptionsFromFlags()
	synctest.Test(t, func(t *testing.T) {
		w := newWorldNetwork(t, o)
		// cost returns the kB and the ms of CPU time that each node spends during f, and until at least the given time has passed.
		cost := func(least time.Duration, f func()) (kB, ms float64) {
			var before, after syscall.Rusage
			require.NoError(t, syscall.Getrusage(syscall.RUSAGE_SELF, &before))
			w.takeBytes()
			end := time.After(least)
			f()
			<-end
			require.NoError(t, syscall.Getrusage(syscall.RUSAGE_SELF, &after))
			used := after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano()
			return float64(w.takeBytes()) / 1e3 / float64(o.nodes), float64(used) / 1e6 / float64(o.nodes)
		}
		allSee := func(alive int) {
			began := time.Now()
			for _, n := range w.nodes[:o.nodes-1] {
				for n.aliveMembers(t) != alive {
					require.Less(t, time.Since(began), 2*time.Minute)
					time.Sleep(100 * time.Millisecond)
				}
			}
		}

		kB, ms := cost(0, func() {
			w.startNodes()
			allSee(o.nodes)
			time.Sleep(phase)
		})
		t.Logf("forming, and %s more: %.0f kB and %.0f ms for each node", phase, kB, ms)
		time.Sleep(*worldSettle - phase)
		idleKB, idleMS := cost(phase, func() {})
		t.Logf("idle: %.0f B/s and %.2f ms/s", 1000*idleKB/phase.Seconds(), idleMS/phase.Seconds())

		const changes = 100
		machines := rand.New(rand.NewPCG(o.seed, 3)).Perm(o.nodes)
		var written []worldChange
		kB, ms = cost(phase, func() {
			written = w.write(worldLoad{perSecond: 10, changes: changes, valueSize: 100}, machines, 0, rand.New(rand.NewPCG(o.seed, 4)))
		})
		t.Logf("a change: %.2f kB and %.2f ms; %s", (kB-idleKB)/changes, (ms-idleMS)/changes, w.describeDelays(written, machines))

		kB, ms = cost(phase, func() { w.startNode(o.nodes, w.bootstrap()) })
		t.Logf("a join: %.1f kB and %.0f ms", kB-idleKB, ms-idleMS)
		allSee(o.nodes + 1)

		kB, ms = cost(phase, func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.silent[o.nodes-1] = true
		})
		t.Logf("a crash: %.1f kB and %.0f ms", kB-idleKB, ms-idleMS)
		allSee(o.nodes)
	})
}

func (n *running) aliveMembers(t *testing.T) (alive int) {
	members, err := n.Replica().Members(t.Context())
	require.NoError(t, err)
	for _, m := range members {
		if m.Status == "alive" {
			alive++
		}
	}
	return alive
}
