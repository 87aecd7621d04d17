package e2e

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

var historySeed = flag.Uint64("history.seed", 1, "seed of the writes and the order of faults in TestNoAcknowledgedWriteIsLost")

// history drives a testnet through its public interfaces, and records what each key must hold after healing.
type history struct {
	testNet
	rng     *rand.Rand
	running []string
	want    map[string]string
	writes  int
}

// change sets or deletes key at a node. With wait it returns once all live members have received the change.
func (h *history) change(name, key string, deletes, wait bool) {
	h.t.Helper()
	var o api.WriteOptions
	if wait {
		o = api.WriteOptions{Wait: "all", WaitTimeout: soon}
	}
	var err error
	if deletes {
		_, err = h.client(name).Delete(h.within(soon), key, o)
		delete(h.want, key)
	} else {
		h.writes++
		h.want[key] = fmt.Sprintf("write %d at %s", h.writes, name)
		_, err = h.client(name).Set(h.within(soon), key, []byte(h.want[key]), o)
	}
	require.NoError(h.t, err, "%s at %s", key, name)
}

// work makes random changes at a node, to keys that only it writes and to keys that all write.
func (h *history) work(name string) {
	h.t.Helper()
	for range 12 {
		key := fmt.Sprintf("app/%s/%d", []string{name, "all"}[h.rng.IntN(2)], h.rng.IntN(4))
		_, exists := h.want[key]
		h.change(name, key, exists && h.rng.IntN(3) == 0, true)
	}
}

// healed waits until the running nodes agree with each other, and then requires them to hold exactly what the history says.
func (h *history) healed() {
	h.t.Helper()
	h.poll(h.within(2*soon), "the running nodes to agree", func() (any, bool) {
		digests := map[string]bool{}
		for _, name := range h.running {
			s, err := h.client(name).Status(h.within(soon))
			if err != nil || s.Members.Alive != len(h.running) {
				return []any{name, s.Members, err}, false
			}
			digests[fmt.Sprint(s.Topics[0].Digest, s.Topics[1].Digest)] = true
		}
		return digests, len(digests) == 1
	})
	for _, name := range h.running {
		require.Equal(h.t, h.want, h.appValues(name), "at %s", name)
	}
}

func (h *history) anyNode() string { return h.running[h.rng.IntN(len(h.running))] }

func (n testNet) kill(name string) {
	n.t.Helper()
	_, err := testnet.Kill(n.t.Context(), n.o, name)
	require.NoError(n.t, err)
}

func (n testNet) restart(name string) {
	n.t.Helper()
	_, err := testnet.Restart(n.t.Context(), n.o, name)
	require.NoError(n.t, err)
}

func (n testNet) storeOf(name string) string { return filepath.Join(n.l.Home(name), "state.db") }

// backUp stops a node, copies its store and starts it again.
func (n testNet) backUp(name string) []byte {
	n.t.Helper()
	n.terminate(name)
	store, err := os.ReadFile(n.storeOf(name))
	require.NoError(n.t, err)
	n.restart(name)
	return store
}

// startAlone starts a stopped node on a port that no peer knows, and without bootstrap peers. The node still dials the members
// that its store lists, so it stays alone only on an empty store.
func (n testNet) startAlone(name string) {
	n.t.Helper()
	require.NoError(n.t, os.RemoveAll(filepath.Join(n.l.Home(name), "peers.json")))
	p, i, err := n.l.Find(name)
	require.NoError(n.t, err)
	c, err := n.l.SpawnBy((*exec.Cmd).Start, p.Nodes[i], nil, "--profile", "local", "--listen", "/ip4/127.0.0.1/tcp/0")
	require.NoError(n.t, err)
	_, err = c.Ready(n.within(soon))
	require.NoError(n.t, err)
}

// startAloneOn replaces the store of a node, which then takes writes at once and restarts. Its new keys must stay. A write must
// lose to a confirmed one that the store lacks, unless it has a higher version. It has one if the node has already recovered the key.
func (h *history) startAloneOn(name string, store []byte) {
	h.t.Helper()
	tied := fmt.Sprint("app/tied/", h.writes)
	h.change(name, tied, false, true)
	confirmed, confirmedVersion := h.want[tied], h.versionAt(name, tied)
	h.kill(name)
	require.NoError(h.t, os.WriteFile(h.storeOf(name), store, 0o600))
	for i := range 2 {
		h.startAlone(name)
		h.change(name, fmt.Sprint("app/alone/", h.writes), false, false)
		if i == 0 {
			h.change(name, tied, false, false)
			version := h.versionAt(name, tied)
			h.t.Logf("%s has version %d on the replaced store, and had %d", tied, version, confirmedVersion)
			if version <= confirmedVersion {
				h.want[tied] = confirmed
			}
		}
		h.kill(name)
	}
	h.restart(name)
}

func (h *history) versionAt(name, key string) api.Uint64 {
	h.t.Helper()
	v, err := h.client(name).Get(h.within(soon), key, "")
	require.NoError(h.t, err)
	return v.Version
}

func (h *history) restore() {
	name := h.anyNode()
	store := h.backUp(name)
	h.healed()
	h.work(name)
	h.startAloneOn(name, store)
}

func (h *history) wipe() {
	name := h.anyNode()
	h.work(name)
	h.startAloneOn(name, nil)
}

// expiry lets a key with a TTL outlive its writer.
func (h *history) expiry() {
	name := h.anyNode()
	_, err := h.client(name).Set(h.within(soon), "app/lease", []byte(name), api.WriteOptions{TTL: 2 * time.Second, Wait: "all", WaitTimeout: soon})
	require.NoError(h.t, err)
	h.kill(name)
	for _, other := range h.others(name) {
		h.poll(h.within(soon), "the key to expire at "+other, func() (any, bool) {
			held := h.appValues(other)
			return held, maps.Equal(held, h.want)
		})
	}
	h.restart(name)
}

// massDeletion deletes keys of a node that is down, and then more keys than the deleter keeps tombstones for.
func (h *history) massDeletion() {
	away := h.anyNode()
	deleter := h.others(away)[0]
	h.change(away, "app/revoked", false, true)
	h.terminate(away)
	h.change(deleter, "app/revoked", true, true)
	c, ctx := h.client(deleter), h.within(2*soon)
	var g errgroup.Group
	g.SetLimit(32)
	for i := range 1100 {
		g.Go(func() error {
			key := fmt.Sprint("app/churn/", i)
			_, err := c.Set(ctx, key, nil, api.WriteOptions{})
			if err == nil {
				_, err = c.Delete(ctx, key, api.WriteOptions{})
			}
			return err
		})
	}
	require.NoError(h.t, g.Wait())
	require.Equal(h.t, h.want, h.appValues(deleter))
	h.restart(away)
}

func (h *history) others(name string) []string {
	return slices.DeleteFunc(slices.Clone(h.running), func(other string) bool { return other == name })
}

// The invariant: after healing, a write that another node had received is still there unless it was overwritten, deleted or
// expired. So is a new key that a lone node acknowledged, and no deleted key is back.
func TestNoAcknowledgedWriteIsLost(t *testing.T) {
	t.Parallel()
	n, p := planNet(t, 4)
	for i := range p.Nodes {
		config := filepath.Join(n.l.Home(p.Nodes[i].Name), "config.toml")
		require.NoError(t, os.WriteFile(config, []byte("[membership]\nforget_after = \"1m\"\n"), 0o600))
		c, err := n.l.Spawn(p.Nodes[i], n.l.Bootstraps(p, i))
		require.NoError(t, err)
		p.Nodes[i].ID, err = c.Ready(n.within(soon))
		require.NoError(t, err)
	}
	require.NoError(t, n.l.Save(p))
	h := &history{testNet: n, rng: rand.New(rand.NewPCG(*historySeed, 0)), running: n.names(), want: map[string]string{}}
	h.healed()
	for _, name := range h.running {
		h.work(name)
	}

	retired := h.anyNode()
	h.change(retired, "app/setting", false, true)
	h.terminate(retired)
	h.running = h.others(retired)

	faults := []func(){h.restore, h.wipe, h.expiry, h.massDeletion}
	for _, i := range h.rng.Perm(len(faults)) {
		h.healed()
		h.work(h.anyNode())
		faults[i]()
	}
	for _, name := range h.running {
		h.poll(h.within(5*time.Minute), name+" to forget the retired node", func() (any, bool) {
			members, err := h.client(name).Members(h.within(soon), api.MemberFilter{})
			return members, err == nil && len(members) == len(h.running)
		})
	}
	h.healed()
}
