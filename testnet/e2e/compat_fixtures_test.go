package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

// The fixtures are files that the released binary wrote. A node drops the state of silent owners, expired keys and old tombstones
// as time passes, so the complete content is checked in virtual time, on the day when the fixtures were made. Tests on the real
// clock check only what never expires.

var updateFixtures = flag.String("update-fixtures", "", "make the fixtures of this `release` again with its binary")

func fixtureDir(version string) string { return filepath.Join("testdata", "release", version) }

// fixtureManifest records what the released binary reported when it made the fixtures.
type fixtureManifest struct {
	Commit  string
	Made    time.Time
	Network string
	Self    string            // peer id of the node that owns the data directory
	Members map[string]string // names by peer id
	Entries []fixtureEntry    // of every owner on topic main, with tombstones

	version string
}

type fixtureEntry struct {
	Owner, Key            string
	Value                 []byte
	ContentType           string
	Version, OwnerVersion uint64
	Expires               int64 // Unix milliseconds; 0: never
	Deleted               bool
}

func unixMilli(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

// entriesOf returns an owner's entries on topic main, as the named node reports them.
func (n testNet) entriesOf(name, owner string) (all []fixtureEntry) {
	n.t.Helper()
	values, err := n.client(name).List(n.within(soon), api.ListOptions{Owner: owner, Tombstones: true})
	require.NoError(n.t, err)
	for _, v := range values {
		all = append(all, fixtureEntry{v.Owner, v.Key, v.Value, v.ContentType, uint64(v.Version), uint64(v.OwnerVersion), unixMilli(v.Expires.Time), v.Deleted})
	}
	return all
}

// permanent returns those of entries that the node keeps at any age: its own live keys without a TTL.
func (m fixtureManifest) permanent(entries []fixtureEntry) []fixtureEntry {
	return slices.DeleteFunc(slices.Clone(entries), func(e fixtureEntry) bool { return e.Owner != m.Self || e.Deleted || e.Expires != 0 })
}

func TestMakeFixtures(t *testing.T) {
	version := *updateFixtures
	if version == "" {
		t.Skip("run it with -update-fixtures RELEASE")
	}
	released := testbin.Release(t, version)
	n := upMixed(t, released, released, released).using(released)
	require.NoError(t, writeFile(filepath.Join(n.l.Home("n1"), "blob"), []byte{0, 1, 0xfe, 0xff}))
	for _, step := range []string{
		"n1 set app/color red", "n1 set app/color teal", "n1 set ~/role db", "n1 set app/blob --file blob",
		`n1 set app/json {"a":1} --content-type application/json`, "n1 set app/deleted x", "n1 del app/deleted",
		"n2 set app/shape round", "n2 set ~/role web", "n2 set app/lease held --ttl 12h", "n2 set app/owner n2", "n3 set app/owner n3",
		"n2 set app/deleted-by-peer x", "n3 del app/deleted-by-peer",
	} {
		words := strings.Fields(step)
		n.cli(words[0], slices.Concat([]string{"state"}, words[1:], []string{"--wait", "all"})...)
	}
	n.agree(n.within(soon))

	p, err := n.l.Load()
	require.NoError(t, err)
	m := fixtureManifest{Commit: testbin.Commits[version], Network: n.l.Network(), Self: p.Nodes[0].ID, Members: map[string]string{}}
	for _, pn := range p.Nodes {
		m.Members[pn.ID] = pn.Name
		m.Entries = append(m.Entries, n.entriesOf("n1", pn.ID)...)
	}
	files := map[string][]byte{
		"export.ndjson": []byte(n.cli("n1", "state", "export")),
		"proof.json":    []byte(n.cli("n1", "state", "get", "app/color", "--proof")),
	}
	n.terminate("n1")
	n.cli("n1", "init", "--profile", "local") // adds config.toml
	m.Made = time.Now().UTC()
	files["manifest.json"], err = json.MarshalIndent(m, "", "\t")
	require.NoError(t, err)
	for _, name := range []string{"config.toml", "identity.key", "peers.json", "state.db"} {
		files["home/"+name], err = os.ReadFile(filepath.Join(n.l.Home("n1"), name))
		require.NoError(t, err)
	}
	require.NoError(t, os.MkdirAll(filepath.Join(fixtureDir(version), "home"), 0o755))
	for name, data := range files {
		require.NoError(t, os.WriteFile(filepath.Join(fixtureDir(version), name), data, 0o644))
	}
}

func (m fixtureManifest) read(t *testing.T, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(fixtureDir(m.version), name))
	require.NoError(t, err)
	return data
}

func readManifest(t *testing.T, version string) (m fixtureManifest) {
	t.Helper()
	m.version = version
	require.NoError(t, json.Unmarshal(m.read(t, "manifest.json"), &m))
	require.Equal(t, testbin.Commits[version], m.Commit, "the fixtures were made by another release")
	require.NotEmpty(t, m.permanent(m.Entries))
	return m
}

// copyHome copies files of the fixture's data directory to dir, with the mode that a node requires. Git does not keep it.
func (m fixtureManifest) copyHome(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		require.NoError(t, writeFile(filepath.Join(dir, name), m.read(t, "home/"+name)))
	}
}

// atTime runs f in virtual time, starting at the given time.
func atTime(t *testing.T, start time.Time, f func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(start))
		f(t)
	})
}

// runReplica runs a replica without any network access. The store may be nil.
func (m fixtureManifest) runReplica(t *testing.T, key crypto.PrivKey, st *store.Store) *replica.Replica {
	t.Helper()
	h, err := libp2p.New(libp2p.Identity(key), libp2p.NoTransports, libp2p.NoListenAddrs, libp2p.ResourceManager(&network.NullResourceManager{}))
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	gossip, err := pubsub.NewGossipSub(ctx, h)
	require.NoError(t, err)
	cfg := replica.DefaultConfig(m.Network)
	cfg.Store, cfg.Description.Name = st, m.Members[h.ID().String()]
	r, err := replica.New(h, gossip, cfg)
	require.NoError(t, err)
	go func() { done <- r.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, errors.Join(<-done, h.Close()))
	})
	select {
	case <-r.Ready():
	case <-time.After(soon):
		t.Fatal("the replica did not become ready")
	}
	return r
}

// openHome runs a replica on a copy of the fixture's data directory.
func (m fixtureManifest) openHome(t *testing.T) *replica.Replica {
	t.Helper()
	dir := t.TempDir()
	m.copyHome(t, dir, "identity.key", "state.db")
	key, err := node.LoadIdentity(filepath.Join(dir, "identity.key"))
	require.NoError(t, err)
	st, damaged, err := store.Open(filepath.Join(dir, "state.db"), time.Now())
	require.NoError(t, err)
	require.Nil(t, damaged)
	t.Cleanup(func() { require.NoError(t, st.Close()) })
	return m.runReplica(t, key, st)
}

// entries returns what r holds on topic main of the fixture's owners.
func (m fixtureManifest) entries(t *testing.T, r *replica.Replica) (all []fixtureEntry) {
	t.Helper()
	topic, err := r.Topic("main")
	require.NoError(t, err)
	for id := range m.Members {
		owner, err := peer.Decode(id)
		require.NoError(t, err)
		values, err := topic.List(t.Context(), replica.ListOptions{Owner: owner, Tombstones: true})
		require.NoError(t, err)
		for _, v := range values {
			all = append(all, fixtureEntry{v.Owner.String(), v.Key, v.Value, v.ContentType, uint64(v.Clock), uint64(v.Version), unixMilli(v.Expires), v.Deleted})
		}
	}
	return all
}

// requireWhole fails unless r holds every entry and knows every member of the manifest.
func (m fixtureManifest) requireWhole(t *testing.T, r *replica.Replica) {
	t.Helper()
	require.ElementsMatch(t, m.Entries, m.entries(t, r))
	members, err := r.Members(t.Context())
	require.NoError(t, err)
	names := map[string]string{}
	for _, member := range members {
		names[member.ID.String()] = member.Name
	}
	require.Subset(t, names, m.Members)
}

func TestCompatFixtureStoreOpensWhole(t *testing.T) {
	eachRelease(t, func(t *testing.T, version string) {
		m := readManifest(t, version)
		atTime(t, m.Made, func(t *testing.T) { m.requireWhole(t, m.openHome(t)) })
	})
}

// This test also shows that TestCompatFixtureNodeStarts does not depend on the date.
func TestCompatFixtureStoreKeepsOwnKeysAtAnyAge(t *testing.T) {
	eachRelease(t, func(t *testing.T, version string) {
		m := readManifest(t, version)
		for _, years := range []int{-10, 1, 50} {
			atTime(t, m.Made.AddDate(years, 0, 0), func(t *testing.T) {
				require.ElementsMatch(t, m.permanent(m.Entries), m.permanent(m.entries(t, m.openHome(t))), "after %d years", years)
			})
		}
	})
}

func TestCompatFixturePeersAreRead(t *testing.T) {
	eachRelease(t, func(t *testing.T, version string) {
		m, dir := readManifest(t, version), t.TempDir()
		m.copyHome(t, dir, "peers.json")
		peers, err := bootstrap.ReadPeers(filepath.Join(dir, "peers.json"), m.Made)
		require.NoError(t, err)
		require.Len(t, peers, len(m.Members)-1)
		for _, p := range peers {
			require.Contains(t, m.Members, p.Info.ID.String())
			require.NotEmpty(t, p.Info.Addrs)
		}
	})
}

func TestCompatFixtureExportImportsWhole(t *testing.T) {
	eachRelease(t, func(t *testing.T, version string) {
		m := readManifest(t, version)
		atTime(t, m.Made, func(t *testing.T) {
			key, _, err := crypto.GenerateEd25519Key(nil)
			require.NoError(t, err)
			r := m.runReplica(t, key, nil)
			export, err := api.NewExportReader(bytes.NewReader(m.read(t, "export.ndjson")))
			require.NoError(t, err)
			importer := r.Import(false)
			for snapshot, err := export.Next(); err != io.EOF; snapshot, err = export.Next() {
				require.NoError(t, err)
				result, err := importer.Add(t.Context(), snapshot)
				require.NoError(t, err)
				require.Equal(t, replica.ImportApplied, result, "line %d", export.Line())
			}
			m.requireWhole(t, r)
		})
	})
}

func TestCompatFixtureProofVerifies(t *testing.T) {
	eachRelease(t, func(t *testing.T, version string) {
		m := readManifest(t, version)
		proof, err := api.ParseProof(m.read(t, "proof.json"))
		require.NoError(t, err)
		v, err := proof.Verify()
		require.NoError(t, err)
		require.Equal(t, []string{m.Network, m.Self, "app/color", "teal"}, []string{v.Network, v.Value.Owner, v.Value.Key, string(v.Value.Value)})
	})
}

func TestCompatFixtureNodeStarts(t *testing.T) {
	eachRelease(t, func(t *testing.T, version string) {
		m := readManifest(t, version)
		n, _ := planNet(t, 1)
		// peers.json is left out: other programs may be listening on the ports that it names.
		m.copyHome(t, n.l.Home("n1"), "config.toml", "identity.key", "state.db")
		started, err := testnet.Restart(t.Context(), n.o, "n1")
		require.NoError(t, err)
		require.Equal(t, m.Self, started.ID)
		require.ElementsMatch(t, m.permanent(m.Entries), m.permanent(n.entriesOf("n1", m.Self)))
		n.cli("n1", "state", "set", "app/color", "blue")
		require.Equal(t, "blue\n", n.cli("n1", "state", "get", "app/color"))

		for _, name := range []string{"export.ndjson", "proof.json"} {
			require.NoError(t, writeFile(filepath.Join(n.l.Home("n1"), name), m.read(t, name)))
			n.cli("n1", "state", "verify", name, "--network", m.Network)
		}
	})
}
