package e2e

import (
	"context"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

// replicas are processes started as an orchestrator would: with identities and addresses known in advance, and with
// probes enabled.
type replicas struct {
	t     *testing.T
	o     testnet.Options
	l     testnet.Layout
	p     testnet.Plan
	addrs []string // with /p2p/

	mu     sync.Mutex
	lived  map[string]bool // /livez has succeeded at least once
	faults []string        // /livez failures after a first success
}

func newReplicas(t *testing.T, n int) *replicas {
	t.Helper()
	o := real(t)
	l, err := o.Layout()
	require.NoError(t, err)
	r := &replicas{t: t, o: o, l: l, lived: map[string]bool{}}
	r.p, err = l.Prepare(t.Context(), n)
	require.NoError(t, err)
	for i := range r.p.Nodes {
		key, err := node.MakeIdentity(filepath.Join(l.Home(r.p.Nodes[i].Name), "identity.key"))
		require.NoError(t, err)
		id, err := peer.IDFromPrivateKey(key)
		require.NoError(t, err)
		r.p.Nodes[i].ID = id.String()
		r.addrs = append(r.addrs, r.p.Nodes[i].DialAddress())
	}
	require.NoError(t, l.Save(r.p))
	return r
}

// start runs a replica and probes it until the test ends.
func (r *replicas) start(i int, bootstrap ...string) *api.Client {
	r.t.Helper()
	n := r.p.Nodes[i]
	c, err := r.l.Spawn(n, bootstrap)
	require.NoError(r.t, err)
	client, err := api.NewClient("unix:" + r.l.Socket(n.Name))
	require.NoError(r.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var probing sync.WaitGroup
	probing.Go(func() { r.probe(ctx, c, client) })
	r.t.Cleanup(func() {
		cancel()
		probing.Wait()
		client.Close()
		if r.t.Failed() {
			r.t.Logf("log of %s:\n%s", n.Name, testnet.Tail(r.l.Log(n.Name)))
		}
	})
	return client
}

// probe polls /livez. After its first success it must never fail, or an orchestrator would kill the process.
func (r *replicas) probe(ctx context.Context, c *testnet.Child, client *api.Client) {
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		h, err := client.Livez(ctx)
		if ctx.Err() != nil {
			return
		}
		r.mu.Lock()
		switch {
		case err == nil && h.Status == node.CheckOK:
			r.lived[c.Name] = true
		case r.lived[c.Name] || c.Ended():
			r.faults = append(r.faults, c.Name)
		}
		r.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// await polls /readyz until wanted accepts the response.
func (r *replicas) await(client *api.Client, what string, wanted func(api.Health, error) bool) {
	r.t.Helper()
	var h api.Health
	var err error
	require.Eventually(r.t, func() bool {
		h, err = client.Readyz(r.t.Context())
		return wanted(h, err)
	}, time.Minute, pollEvery, "%s: %+v %v", what, &h, &err)
}

func (r *replicas) ready(clients ...*api.Client) {
	r.t.Helper()
	for _, client := range clients {
		r.await(client, "ready", func(_ api.Health, err error) bool { return err == nil })
	}
}

// neverKilled requires that all n replicas became live, and that no liveness probe failed afterwards.
func (r *replicas) neverKilled(n int) {
	r.t.Helper()
	require.Eventually(r.t, func() bool { // a node can be ready before its first liveness probe has returned
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.lived) == n
	}, soon, pollEvery, "a node has not answered a liveness probe")
	r.mu.Lock()
	defer r.mu.Unlock()
	require.Empty(r.t, r.faults)
}

// healthy runs the command of the image's HEALTHCHECK against replica i, and requires success.
func (r *replicas) healthy(i int) {
	r.t.Helper()
	cmd := command(r.t.Context(), r.l.Binary, "health", "--home", r.l.Home(r.p.Nodes[i].Name))
	cmd.Env = testnet.Environment()
	out, err := cmd.CombinedOutput()
	require.Equal(r.t, node.ExitOK, exitCode(r.t, err), "%s", out)
}

func TestThreeReplicasThatBootstrapFromEachOtherBecomeReady(t *testing.T) {
	t.Parallel()
	r := newReplicas(t, 3)
	var clients []*api.Client
	for i := range r.p.Nodes {
		clients = append(clients, r.start(i, r.addrs...)) // including its own address, as all replicas have the same configuration
	}
	r.ready(clients...)
	r.neverKilled(3)
	for i := range clients {
		r.healthy(i)
	}
}

func TestThreeReplicasBecomeReadyWhicheverStartsFirst(t *testing.T) {
	t.Parallel()
	for _, order := range [][]int{{2, 0, 1}, {1, 2, 0}} {
		t.Run("", func(t *testing.T) {
			r := newReplicas(t, 3)
			first := r.start(order[0], r.addrs...)
			alone := false // set if it becomes ready with no peer to sync with, although it is not the designated first node
			r.await(first, "running, but not ready", func(h api.Health, err error) bool {
				alone = alone || err == nil
				return slices.ContainsFunc(h.Checks, func(c api.Check) bool { return c.Name == "sync" && c.Status == node.CheckFail })
			})
			require.False(t, alone)
			second := r.start(order[1], r.addrs...)
			r.ready(first, second)
			third := r.start(order[2], r.addrs...)
			r.ready(third, first, second)
			r.neverKilled(3)
		})
	}
}

func TestReplicasStartedInOrderBecomeReadyWithADesignatedFirstNode(t *testing.T) {
	t.Parallel()
	r := newReplicas(t, 3)
	first := r.start(0, r.addrs[0]) // the only bootstrap peer is itself
	r.ready(first)
	second := r.start(1, r.addrs[0])
	r.ready(second)
	third := r.start(2, r.addrs[0])
	r.ready(third)
	r.neverKilled(3)
	r.healthy(2)
}
