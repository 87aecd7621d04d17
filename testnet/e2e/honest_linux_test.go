package e2e

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

const (
	honestPrefix = "~/honest/" // prefix of the owned keys that honest nodes write
	honestEvery  = 200 * time.Millisecond
	// honestKeys is the number of keys per node. It is small, so that their history is full before an attack begins,
	// and any later memory growth is due to the attack.
	honestKeys = 10
)

// honest writes keys on each node in turn, and measures when all other nodes have them.
type honest struct {
	n       testNet
	names   []string
	ids     map[string]string // peer id by name
	clients map[string]*api.Client
	seen    chan sighting
	written map[string]map[string]string // writer's name -> key -> value
	writes  int
}

// sighting records that a node has received a value.
type sighting struct{ node, value string }

func (n testNet) honest() *honest {
	n.t.Helper()
	p, err := n.l.Load()
	require.NoError(n.t, err)
	h := &honest{n: n, ids: map[string]string{}, clients: map[string]*api.Client{}, seen: make(chan sighting), written: map[string]map[string]string{}}
	for _, pn := range p.Nodes {
		h.names = append(h.names, pn.Name)
		h.ids[pn.Name], h.clients[pn.Name], h.written[pn.Name] = pn.ID, n.client(pn.Name), map[string]string{}
	}
	for _, name := range h.names {
		n.background(func(ctx context.Context) error { return h.watch(ctx, name) })
	}
	return h
}

// background runs f until the test ends, and fails the test if f returns an error.
func (n testNet) background(f func(context.Context) error) {
	ctx, cancel := context.WithCancel(n.t.Context())
	ended := make(chan error, 1)
	go func() { ended <- f(ctx) }()
	n.t.Cleanup(func() {
		cancel()
		require.NoError(n.t, <-ended)
	})
}

// watch sends each value that a node receives to h.seen.
func (h *honest) watch(ctx context.Context, name string) error {
	for e, err := range h.clients[name].WatchState(ctx, api.WatchOptions{Prefix: honestPrefix, Initial: true}) {
		if err != nil {
			return fmt.Errorf("watching %s: %w", name, err)
		}
		if e.Kind != api.EventPut {
			continue
		}
		select {
		case h.seen <- sighting{name, string(e.Value.Value)}:
		case <-ctx.Done():
		}
	}
	return nil
}

// write keeps writing for the duration lasts, and returns how long each write took to reach all nodes.
func (h *honest) write(lasts time.Duration) (took []time.Duration) {
	h.n.t.Helper()
	tick := time.NewTicker(honestEvery)
	defer tick.Stop()
	for end := time.Now().Add(lasts); time.Now().Before(end); <-tick.C {
		took = append(took, h.writeOne())
	}
	return took
}

func (h *honest) writeOne() time.Duration {
	h.n.t.Helper()
	writer, value := h.names[h.writes%len(h.names)], fmt.Sprint(h.writes)
	key := fmt.Sprint(honestPrefix, h.writes/len(h.names)%honestKeys)
	h.writes++
	h.written[writer][key] = value
	ctx, cancel := context.WithTimeout(h.n.t.Context(), soon)
	defer cancel()
	began := time.Now()
	missing := map[string]bool{}
	for _, name := range h.names {
		missing[name] = true
	}
	wrote := make(chan error, 1)
	go func() {
		_, err := h.clients[writer].Set(ctx, key, []byte(value), api.WriteOptions{})
		wrote <- err
	}()
	for len(missing) > 0 {
		select {
		case s := <-h.seen:
			if s.value == value {
				delete(missing, s.node)
			}
		case <-ctx.Done():
			h.n.t.Fatalf("%v after %s = %q of %s, it is missing at %v", time.Since(began), key, value, writer, h.held(missing, key, writer))
		}
	}
	took := time.Since(began)
	require.NoError(h.n.t, <-wrote)
	return took
}

// held describes, for each node that is missing a value, what it has instead and its relevant counters.
func (h *honest) held(missing map[string]bool, key, writer string) (all []string) {
	for _, name := range slices.Sorted(maps.Keys(missing)) {
		v, err := h.clients[name].Get(h.n.within(soon), key, h.ids[writer])
		status, _ := h.clients[name].Status(h.n.within(soon)) // the node may not respond
		text := fmt.Sprintf("%s (value %q, %v)", name, v.Value, err)
		for _, c := range status.Counters {
			if strings.Contains(c.Name, "sync_sessions") || strings.Contains(c.Name, "pulls") || strings.Contains(c.Name, "dropped") {
				text += fmt.Sprintf("\n\t%s%v %v", c.Name, c.Labels, c.Value)
			}
		}
		all = append(all, text)
	}
	return all
}

// hold requires that every node has exactly the keys that each node has written, and each node's description of itself.
func (h *honest) hold() {
	h.n.t.Helper()
	ctx := h.n.within(soon)
	list := func(c *api.Client, prefix, owner string) map[string]string {
		values, err := c.List(ctx, api.ListOptions{Prefix: prefix, Owner: h.ids[owner]})
		require.NoError(h.n.t, err)
		all := map[string]string{}
		for _, v := range values {
			all[v.Key] = string(v.Value)
		}
		return all
	}
	for _, owner := range h.names {
		itself := list(h.clients[owner].WithTopic("members"), "node.", owner)
		for _, name := range h.names {
			require.Equal(h.n.t, h.written[owner], list(h.clients[name], "~/", owner), "what %s holds of %s", name, owner)
			require.Equal(h.n.t, itself, list(h.clients[name].WithTopic("members"), "node.", owner), "what %s holds of %s", name, owner)
		}
	}
}

// healthWatch checks that the processes keep running, and that no node of the testnet declares another dead.
type healthWatch struct {
	*honest
	processes map[string]testnet.Process
	began     time.Time

	mu   sync.Mutex
	told map[string]api.Transition // status changes of the testnet's nodes, keyed by their printed form
}

func (h *honest) watchHealth() *healthWatch {
	h.n.t.Helper()
	w := &healthWatch{honest: h, processes: map[string]testnet.Process{}, began: time.Now(), told: map[string]api.Transition{}}
	names := map[string]string{}
	for name, id := range h.ids {
		names[id] = name
	}
	for _, observer := range h.names {
		var err error
		w.processes[observer], err = h.n.l.Process(observer)
		require.NoError(h.n.t, err)
		h.n.background(func(ctx context.Context) error {
			for tr, err := range h.clients[observer].WatchMembers(ctx) {
				if err != nil {
					return fmt.Errorf("watching the members of %s: %w", observer, err)
				}
				if name := names[tr.ID]; name != "" {
					w.tells(observer, name, tr)
				}
			}
			return nil
		})
	}
	return w
}

// tells records a status change that observer reported for the node name, ignoring duplicates.
func (w *healthWatch) tells(observer, name string, tr api.Transition) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !tr.At.Before(w.began) {
		w.told[fmt.Sprintf("%s %s sees %s %s: %s", tr.At.Format("04:05.000"), observer, name, tr.To, tr.Reason)] = tr
	}
}

// good requires that all nodes are still healthy.
func (w *healthWatch) good() {
	w.n.t.Helper()
	for _, observer := range w.names {
		require.True(w.n.t, w.processes[observer].Alive(), "%s has crashed", observer)
		_, err := w.clients[observer].Readyz(w.n.within(soon))
		require.NoError(w.n.t, err, observer)
		// With thousands of joining members, a watcher may have missed changes, so read the status histories too.
		for name, id := range w.ids {
			m, err := w.clients[observer].Member(w.n.within(soon), id)
			require.NoError(w.n.t, err)
			for _, tr := range m.Story {
				w.tells(observer, name, tr)
			}
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	lines := slices.Sorted(maps.Keys(w.told))
	w.n.t.Logf("honest members changed their status %d times:\n%s", len(lines), strings.Join(lines, "\n"))
	wrong := slices.DeleteFunc(lines, func(line string) bool { to := w.told[line].To; return to == "alive" || to == "suspect" })
	assert.Empty(w.n.t, wrong, "honest members were taken for gone")
}

// reason identifies a counter and one value of its reason label.
type reason struct{ counter, reason string }

// reasons returns all counters of dropped, refused or rejected items, summed over all nodes.
func (n testNet) reasons() map[reason]int {
	n.t.Helper()
	sum := map[reason]int{}
	for _, name := range n.names() {
		status, err := n.client(name).Status(n.within(soon))
		require.NoError(n.t, err)
		for _, c := range status.Counters {
			if !strings.Contains(c.Name, "dropped") && !strings.Contains(c.Name, "refused") && !strings.Contains(c.Name, "rejected") {
				continue
			}
			if c.Name == "p2pnode_log_lines_dropped_total" {
				continue // it counts no input of a peer, and has only one cause
			}
			require.NotEmpty(n.t, c.Labels["reason"], "%s counts without a reason", c.Name)
			sum[reason{c.Name, c.Labels["reason"]}] += int(c.Value)
		}
	}
	return sum
}

// dropped logs what was dropped since the given counts, and requires the drop reasons that the attacks must have
// caused.
func (n testNet) dropped(since map[reason]int) {
	n.t.Helper()
	now := n.reasons()
	text := "dropped by all nodes:\n"
	for _, r := range slices.SortedFunc(maps.Keys(now), func(a, b reason) int { return strings.Compare(a.counter+a.reason, b.counter+b.reason) }) {
		if d := now[r] - since[r]; d > 0 {
			text += fmt.Sprintf("%-40s %-20s %8d\n", r.counter, r.reason, d)
		}
	}
	n.t.Log(text)
	if os.Getenv(assaultsEnv) != "" {
		return
	}
	for _, why := range []string{"malformed", "too_large", "bad_signature", "root_mismatch", "stale"} {
		r := reason{"p2pnode_state_dropped_total", why}
		require.Greater(n.t, now[r], since[r], "nothing was dropped for being %s", why)
	}
}
