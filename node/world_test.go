package node

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/globe"
)

var (
	worldLoads   = flag.String("world", "", "loads of TestWorldwideSpreading, in order: lone, many, few, large, loss, silent or subscribers")
	worldNodes   = flag.Int("world-nodes", 48, "number of machines")
	worldSites   = flag.Int("world-sites", globe.MaxSites, "number of data centres")
	worldRelayed = flag.Int("world-relayed", 0, "machines that can reach only the relay; needs the profile lan or wan")
	worldProfile = flag.String("world-profile", ProfileLocal, "profile of the nodes; with wan, the network is open")
	worldJitter  = flag.Duration("world-jitter", 0, "mean queueing delay of a packet")
	worldMbits   = flag.Int("world-mbits", 100, "speed of each machine's link")
	worldSettle  = flag.Duration("world-settle", 90*time.Second, "time between the start of the last machine and the measurements")
	worldSeed    = flag.Uint64("world-seed", 1, "chooses the routes and the writes")
)

type worldOptions struct {
	nodes, sites, relayed int
	profile               string
	jitter                time.Duration
	bitsPerSecond         int
	seed                  uint64
}

func worldOptionsFromFlags() worldOptions {
	return worldOptions{
		nodes: *worldNodes, sites: *worldSites, relayed: *worldRelayed, profile: *worldProfile,
		jitter: *worldJitter, bitsPerSecond: *worldMbits * 1e6, seed: *worldSeed,
	}
}

// worldLoad is a series of writes at random times, by random machines.
type worldLoad struct {
	perSecond float64
	changes   int
	valueSize int
	writers   int     // 0 means all
	loss      float64 // of all packets
	silent    float64 // the part of the machines that lose their network for good

	subscribers int // of each kind; they join before the load, and stay
}

var worldLoadsByName = map[string]worldLoad{
	"lone":   {perSecond: 1, changes: 20, valueSize: 100},
	"many":   {perSecond: 20, changes: 150, valueSize: 100},
	"few":    {perSecond: 20, changes: 150, valueSize: 100, writers: 3},
	"large":  {perSecond: 1, changes: 10, valueSize: 30_000},
	"loss":   {perSecond: 20, changes: 150, valueSize: 100, loss: 0.05},
	"silent": {perSecond: 20, changes: 150, valueSize: 100, silent: 0.1},

	"subscribers": {perSecond: 20, changes: 150, valueSize: 100, subscribers: 24},
}

// TestWorldwideSpreading measures how long changes take to reach each machine of a worldwide network, for whole nodes and for plain
// gossipsub, beside the direct path. It runs in virtual time, in which CPU time costs nothing.
//
//	go test ./node -run WorldwideSpreading -v -world many,loss,silent -world-jitter 2ms
func TestWorldwideSpreading(t *testing.T) {
	t.Parallel()
	if *worldLoads == "" {
		t.Skip("runs only with -world")
	}
	o := worldOptionsFromFlags()
	names := strings.Split(*worldLoads, ",")
	for _, name := range names {
		require.Contains(t, worldLoadsByName, name, "-world names an unknown load")
	}
	require.False(t, o.relayed > 0 && o.profile == ProfileLocal, "the profile local has no relays: add -world-profile wan")
	systems := []struct {
		name  string
		start func(*worldNetwork)
	}{{"p2pnode", (*worldNetwork).startNodes}, {"gossipsub", (*worldNetwork).startGossipsub}}
	for _, system := range systems {
		t.Run(system.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorldNetwork(t, o)
				system.start(w)
				w.measure(names)
			})
		})
	}
}

func (w *worldNetwork) measure(loads []string) {
	idle := *worldSettle / 6
	time.Sleep(*worldSettle)
	forming := w.takeBytes() / w.options.nodes
	time.Sleep(idle)
	idleRate := float64(w.takeBytes()) / idle.Seconds() / float64(w.options.nodes)
	w.t.Logf("forming: %d kB for each machine; idle: %.0f B/s", forming/1000, idleRate)

	rng, firstChange := rand.New(rand.NewPCG(w.options.seed, 3)), 0
	for _, name := range loads {
		load := worldLoadsByName[name]
		machines := w.impair(load, rng)
		var audiences []worldAudience
		if load.subscribers > 0 {
			audiences = w.addSubscribers(load.subscribers, machines)
		}
		w.takeBytes()
		began := time.Now()
		changes := w.write(load, machines, firstChange, rng)
		firstChange += len(changes)
		time.Sleep(time.Second)
		bytes := float64(w.takeBytes())/float64(len(machines)) - idleRate*time.Since(began).Seconds()
		time.Sleep(10 * time.Second)
		w.t.Logf("%s: %s; %.0f B for each change and machine", name, w.describeDelays(changes, machines), bytes/float64(len(changes)))
		for _, a := range audiences {
			w.t.Logf("%s: %s", a.kind, w.describeDelays(changes, a.machines))
		}
	}
}

// impair applies the faults of a load, and returns the machines that still run, in random order. Machine 0 always does.
func (w *worldNetwork) impair(load worldLoad, rng *rand.Rand) (running []int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.loss = load.loss
	toSilence := int(load.silent * float64(w.options.nodes))
	for _, machine := range rng.Perm(w.options.nodes) {
		switch {
		case w.silent[machine]:
		case toSilence > 0 && machine != 0:
			w.silent[machine] = true
			toSilence--
		default:
			running = append(running, machine)
		}
	}
	return running
}

type worldChange struct {
	key    string
	writer int
	began  time.Time
}

func (w *worldNetwork) write(load worldLoad, machines []int, first int, rng *rand.Rand) (changes []worldChange) {
	if load.writers > 0 {
		machines = machines[:load.writers]
	}
	for i := range load.changes {
		c := worldChange{key: worldKey(first + i), writer: machines[rng.IntN(len(machines))], began: time.Now()}
		value := make([]byte, load.valueSize)
		for i := range value {
			value[i] = byte(rng.Uint32())
		}
		go func() { assert.NoError(w.t, w.publish[c.writer](c.key, value)) }()
		changes = append(changes, c)
		time.Sleep(time.Duration(rng.ExpFloat64() / load.perSecond * float64(time.Second)))
	}
	return changes
}

// describeDelays summarizes the time from the start of each write until each other machine had it. A change that is still missing
// counts with the time until now.
func (w *worldNetwork) describeDelays(changes []worldChange, machines []int) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	var all, withinSite, direct []time.Duration
	missing := 0
	for _, c := range changes {
		for _, machine := range machines {
			if machine == c.writer {
				continue
			}
			at, arrived := w.arrivals[c.key][machine]
			if !arrived {
				at = time.Now()
				missing++
			}
			all, direct = append(all, at.Sub(c.began)), append(direct, w.direct(c.writer, machine))
			if w.Site(machine) == w.Site(c.writer) {
				withinSite = append(withinSite, at.Sub(c.began))
			}
		}
	}
	return fmt.Sprintf("median / p99 in ms: %s, within a site %s, direct path %s; %d missing",
		medianAndP99(all), medianAndP99(withinSite), medianAndP99(direct), missing)
}

func medianAndP99(delays []time.Duration) string {
	if len(delays) == 0 {
		return "none"
	}
	slices.Sort(delays)
	return fmt.Sprintf("%d / %d", delays[len(delays)/2].Milliseconds(), delays[len(delays)*99/100].Milliseconds())
}
