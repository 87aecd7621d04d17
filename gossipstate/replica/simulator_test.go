package replica

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/sim"
	"github.com/p2pnode/p2pnode/gossipstate/store"
)

// scenarioNodes is the size of the scenario's network. Its nodes are numbered from 0 and all connected to each other.
const scenarioNodes = 6

// scenarioNetwork is a network of real replicas or a simulated one.
type scenarioNetwork interface {
	run(time.Duration)
	set(node int, key, value string)
	del(node int, key string)
	partition(apart ...int)
	heal()
	kill(node int)
	restart(node int, keepStore bool)
	observe(node int) observation
}

// observation is what one node reports. It is zero for a node that is down.
type observation struct {
	Values   map[string]string
	Statuses [scenarioNodes]string
}

// checkpoint holds the observations of all nodes after one step.
type checkpoint struct {
	step  string
	nodes [scenarioNodes]observation
}

// runScenario joins, writes, partitions, heals and restarts. No outcome depends on the nodes' identities, which differ between the
// two networks: each conflict is decided by its clocks.
func runScenario(n scenarioNetwork) []checkpoint {
	var all []checkpoint
	check := func(step string, settle time.Duration) {
		n.run(settle)
		c := checkpoint{step: step}
		for i := range c.nodes {
			c.nodes[i] = n.observe(i)
		}
		all = append(all, c)
	}
	check("join", 30*time.Second)

	n.set(0, "color", "red")
	n.set(1, "shape", "round")
	n.set(2, "kept", "on disk")
	n.set(3, "wiped", "held by peers")
	check("write", 5*time.Second)

	n.partition(4, 5)
	n.set(0, "color", "green")
	n.set(4, "color", "grey")
	n.set(4, "color", "blue") // the higher clock wins
	n.del(5, "shape")
	n.set(1, "size", "large")
	check("partition", time.Minute)

	n.heal()
	check("heal", time.Minute)

	n.kill(2)
	n.kill(3)
	n.set(0, "missed", "while down")
	check("crash", time.Minute)

	n.restart(2, true)
	n.restart(3, false)
	n.run(30 * time.Second)
	n.set(3, "size", "small")
	check("restart", 5*time.Second)
	return all
}

func TestTheSimulatorAndRealReplicasReachTheSameOutcome(t *testing.T) {
	cfg := sim.DefaultConfig(1, scenarioNodes)
	cfg.Latency = 10 * time.Millisecond
	s, err := sim.New(cfg)
	require.NoError(t, err)
	simulated := runScenario(simulatedNetwork{t, s})

	var actual []checkpoint
	synctest.Test(t, func(t *testing.T) { actual = runScenario(newReplicaNetwork(t)) })
	require.Len(t, actual, len(simulated))
	for i, c := range actual {
		require.Equal(t, c.nodes, simulated[i].nodes, "after the step %q", c.step)
	}

	// Equal outcomes only count if the faults took effect.
	require.Equal(t, observation{
		Values:   map[string]string{"color": "green", "shape": "round", "size": "large", "kept": "on disk", "wiped": "held by peers"},
		Statuses: [...]string{"alive", "alive", "alive", "alive", "dead", "dead"},
	}, actual[2].nodes[0], actual[2].step)
	require.Equal(t, [...]string{"alive", "alive", "dead", "dead", "alive", "alive"}, actual[4].nodes[0].Statuses, actual[4].step)
	for _, got := range actual[5].nodes {
		require.Equal(t, observation{
			Values:   map[string]string{"color": "blue", "size": "small", "kept": "on disk", "wiped": "held by peers", "missed": "while down"},
			Statuses: [...]string{"alive", "alive", "alive", "alive", "alive", "alive"},
		}, got)
	}
}

type simulatedNetwork struct {
	t *testing.T
	s *sim.Sim
}

func (n simulatedNetwork) run(d time.Duration) { require.NoError(n.t, n.s.RunFor(d)) }
func (n simulatedNetwork) set(node int, key, value string) {
	require.NoError(n.t, n.s.Set(node, key, value))
}
func (n simulatedNetwork) del(node int, key string)         { require.NoError(n.t, n.s.Delete(node, key)) }
func (n simulatedNetwork) partition(apart ...int)           { n.s.Partition(apart) }
func (n simulatedNetwork) heal()                            { n.s.Heal() }
func (n simulatedNetwork) kill(node int)                    { n.s.Vanish(node) }
func (n simulatedNetwork) restart(node int, keepStore bool) { n.s.Restart(node, !keepStore) }

func (n simulatedNetwork) observe(node int) (o observation) {
	if !n.s.Up(node) {
		return o
	}
	o.Values = map[string]string{}
	for _, rec := range n.s.State(node).List("") {
		if value, ok := n.s.Get(node, rec.Entry.Key, node); ok {
			o.Values[rec.Entry.Key] = value
		}
	}
	for _, m := range n.s.Members(node) {
		o.Statuses[m.Node] = m.Status.String()
	}
	return o
}

type replicaNetwork struct {
	*cluster
	up     map[int]*node
	all    [scenarioNodes]*node // the newest process of each node
	stores [scenarioNodes]*store.Store
}

func newReplicaNetwork(t *testing.T) *replicaNetwork {
	n := &replicaNetwork{cluster: newCluster(t), up: map[int]*node{}}
	for i := range n.all {
		n.all[i] = &node{key: newKey(t)}
		n.restart(i, false)
	}
	return n
}

func (n *replicaNetwork) run(d time.Duration)             { time.Sleep(d) }
func (n *replicaNetwork) set(node int, key, value string) { n.up[node].set(n.t, key, value) }
func (n *replicaNetwork) del(node int, key string)        { n.up[node].del(n.t, key) }

func (n *replicaNetwork) partition(apart ...int) {
	n.cluster.partition(func(host int) int { return min(1, slices.Index(apart, host)+1) }) // before any restart, hosts are numbered like nodes
}

// heal also restores the connections, which is the job of discovery in a full node.
func (n *replicaNetwork) heal() {
	n.cluster.partition(nil)
	for node := range scenarioNodes {
		n.connectToAll(node)
	}
}

func (n *replicaNetwork) connectToAll(node int) {
	for _, other := range slices.Sorted(maps.Keys(n.up)) {
		if other != node {
			n.connect(n.up[node], n.up[other])
		}
	}
}

func (n *replicaNetwork) kill(node int) {
	n.up[node].crash()
	delete(n.up, node)
}

func (n *replicaNetwork) restart(node int, keepStore bool) {
	if !keepStore {
		n.stores[node] = openStore(n.t, n.t.TempDir())
	}
	n.all[node] = n.start(withKey(n.all[node].key), withStore(n.stores[node]), withFirstSync(DefaultConfig("test").FirstSync))
	n.up[node] = n.all[node]
	n.connectToAll(node)
}

func (n *replicaNetwork) observe(node int) (o observation) {
	if n.up[node] == nil {
		return o
	}
	o.Values = n.up[node].values(n.t)
	for i, member := range n.all {
		o.Statuses[i] = n.up[node].status(n.t, member)
	}
	return o
}
