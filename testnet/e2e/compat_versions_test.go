package e2e

// This file covers what release 0.7 began to store about things that are gone: the dropped clock of owned keys, dropped versions
// in a backup, and the partial outcome of a search. The fixture is the authority of a private network, which does no work:
//
//   - It has dropped the tombstones of app/counter and ~/counter, and then made backup.ndjson.
//   - It has retired the only worker of its search long, and job.json is what it reported about that search afterwards.

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

var goneFixtures = filepath.Join(fixtureDir("0.7"), "private")

// goneWrites is the number of writes of each key before its deletion. The owned key has more, so that the dropped clock of shared
// keys does not cover it.
var goneWrites = map[string]int{"app/counter": 5, "~/counter": 20}

func TestMakeFixturesOfGoneKeysAndWorkers(t *testing.T) {
	if *updateFixtures != "0.7" {
		t.Skip("run it with -update-fixtures 0.7")
	}
	n, p := planNet(t, 2)
	n = n.using(testbin.Release(t, "0.7"))
	home, ctx := n.l.Home("n1"), n.within(5*soon)
	require.NoError(t, writeFile(filepath.Join(home, "config.toml"), []byte("state.tombstone_ttl = '1m'\nwork.enabled = false\n")))
	n.startWithFlags(p.Nodes[0], "--private")
	for key, writes := range goneWrites {
		for i := range writes {
			n.set("n1", key, fmt.Sprint(i))
		}
		n.cli("n1", "state", "del", key)
	}
	n.poll(ctx, "the tombstones to go", func() (any, bool) {
		export := n.cli("n1", "state", "ls", "--owner", "n1", "--tombstones", "--json")
		return export, !strings.Contains(export, "counter")
	})
	n.cli("n1", "backup", "backup.ndjson")

	require.NoError(t, writeFile(filepath.Join(n.l.Home("n2"), "config.toml"), []byte(oneThread)))
	n.startWithFlags(p.Nodes[1], "--invite", strings.TrimSpace(n.cli("n1", "access", "invite")))
	n.becomes(ctx, "n1", "n2", "alive")
	n.cli("n1", "work", "submit", "--name", "long", "--payload", genesis, "--stop", "all", "--chunk", "1000000",
		"--range", "0:800000000", "--target", "000003"+strings.Repeat("f", 58))
	n.jobWhere("n1", "long", "a result", func(j api.Job) bool { return j.Done > 0 && len(j.Found) > 0 })
	n.terminate("n2")
	n.becomes(ctx, "n1", "n2", "left")
	worker := fixtureID(t, n.l.Home("n2")).String()
	n.cli("n1", "access", "retire", "n2")
	n.poll(ctx, "the worker's copy to go", func() (any, bool) {
		return nil, !strings.Contains(n.cli("n1", "state", "export", "--topic", "main"), worker)
	})
	job, err := json.Marshal(n.jobWhere("n1", "long", "the saved progress", func(j api.Job) bool { return j.Done > 0 }))
	require.NoError(t, err)
	require.NoError(t, writeFile(filepath.Join(home, "job.json"), job))
	n.terminate("n1")
	n.pack(goneFixtures, "n1")
}

func TestCompatFixtureOfGoneKeysHasEveryRecord(t *testing.T) {
	home := t.TempDir()
	unpack(t, goneFixtures, "n1", home)
	clock, _ := binary.Uvarint(localRecord(t, home, "owned-clock/main"))
	require.Greater(t, clock, uint64(goneWrites["~/counter"]), "there is no dropped clock of owned keys")
	stored := storedRecords(t, home)
	require.False(t, strings.Contains(stored, "/counter"), "a tombstone is still there")
	require.True(t, strings.Contains(stored, `"partial":true`), "there is no partial outcome")
	backup, err := os.ReadFile(filepath.Join(home, "backup.ndjson"))
	require.NoError(t, err)
	for _, field := range []string{"dropped_version", "dropped_owned_version"} {
		require.Contains(t, string(backup), field)
	}
}

// requireCountingOn creates the deleted keys again, and checks that they start above their former versions.
func (n testNet) requireCountingOn() {
	n.t.Helper()
	for key, writes := range goneWrites {
		n.set("n1", key, "again")
		value, err := n.client("n1").Get(n.within(soon), key, "")
		require.NoError(n.t, err)
		require.Greater(n.t, int(value.Version), writes, key)
	}
}

func TestCompatFixtureOfGoneKeysCreatesKeysAboveTheirOldVersions(t *testing.T) {
	t.Parallel()
	n := openPacked(t, goneFixtures, 1)
	n.startTogether([]string{"n1"})
	n.requireCountingOn()
}

func TestCompatFixtureOfGoneKeysRestoresDroppedVersions(t *testing.T) {
	t.Parallel()
	old := t.TempDir()
	unpack(t, goneFixtures, "n1", old)
	n, p := planNet(t, 1)
	n.startWithFlags(p.Nodes[0], "--private")
	n.cli("n1", "restore", filepath.Join(old, "backup.ndjson"))
	n.requireCountingOn()
}

func TestCompatFixtureOfGoneWorkerKeepsItsCellsAndResults(t *testing.T) {
	t.Parallel()
	n := openPacked(t, goneFixtures, 1)
	text, err := os.ReadFile(filepath.Join(n.l.Home("n1"), "job.json"))
	require.NoError(t, err)
	var saved api.Job
	require.NoError(t, json.Unmarshal(text, &saved))
	require.NotEmpty(t, saved.Found)
	n.startTogether([]string{"n1"})
	n.jobWhere("n1", "long", "the saved progress", func(j api.Job) bool { return j.Done == saved.Done && len(j.Found) == len(saved.Found) })
}
