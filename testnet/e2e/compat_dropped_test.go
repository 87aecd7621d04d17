package e2e

// This file covers what release 0.6 began to store on members: dropped clocks, pins in parts, and the placeholder of a
// refused Consul check. The fixture is a private network:
//
//	n1  the authority. It has dropped the tombstones of app/counter and app/large/*, and refused a check of service web.
//	n2  a member that was away meanwhile, so it has pins for those keys. Its state.db is compressed, because a part
//	    holds a megabyte.
//
// Only TestCompatFixtureOfDroppedKeysHasEveryRecord knows the formats of 0.6. The other tests check what users see.

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

var (
	droppedFixtures = filepath.Join(fixtureDir("0.6"), "private")
	droppedFiles    = []string{"identity.key", "network.json", "state.db.gz"}
)

// counterWrites is the number of writes of app/counter before its deletion.
const counterWrites = 5

// droppedValues returns the keys that the authority has deleted, with their last values.
func droppedValues() map[string]string {
	values := map[string]string{"app/counter": fmt.Sprint(counterWrites)}
	for i := range 20 {
		values[fmt.Sprint("app/large/", i)] = strings.Repeat("x", 60_000)
	}
	return values
}

func TestMakeFixturesOfDroppedKeys(t *testing.T) {
	if *updateFixtures != "0.6" {
		t.Skip("run it with -update-fixtures 0.6")
	}
	n := planFeed(t)
	n.testNet = n.using(testbin.Release(t, "0.6"))
	n.startAuthority("--private")
	n.startWithFlags(n.nodes[1], "--invite", strings.TrimSpace(n.cli("n1", "access", "invite")))
	n.becomes(n.within(soon), "n1", "n2", "alive")
	n.consulRequest(http.MethodPut, "agent/service/register", `{"Name":"web","Port":80}`)
	status, answer := n.consulResponse(http.MethodPut, "agent/check/register",
		`{"ID":"script","Name":"script","ServiceID":"web","Args":["/bin/true"],"Interval":"10s"}`)
	require.Equal(t, http.StatusBadRequest, status, answer)
	for i := 1; i < counterWrites; i++ {
		n.set("n1", "app/counter", fmt.Sprint(i))
	}
	for key, value := range droppedValues() {
		n.cli("n1", "state", "set", key, value, "--wait", "all")
	}
	n.terminate("n2")
	n.becomes(n.within(soon), "n1", "n2", "left")

	for key := range droppedValues() {
		n.cli("n1", "state", "del", key)
	}
	n.poll(n.within(5*soon), "the tombstones to go", func() (any, bool) {
		tombstones, err := n.client("n1").List(n.within(soon), api.ListOptions{Prefix: "app/", Tombstones: true})
		require.NoError(t, err)
		return len(tombstones), len(tombstones) == 0
	})
	export := filepath.Join(t.TempDir(), "export.ndjson")
	n.cli("n1", "state", "export", "--topic", "main", "-o", export)
	n.terminate("n1")

	// An import gives n2 the authority's copy without a peer that could close the gap.
	n.startWithFlags(n.nodes[1])
	n.cli("n2", "state", "import", export)
	require.True(t, maps.Equal(droppedValues(), n.appValues("n2")), "n2 has not pinned the keys")
	n.terminate("n2")
	for _, name := range []string{"n1", "n2"} {
		compressFile(t, n.storeOf(name))
		copyFiles(t, n.l.Home(name), filepath.Join(droppedFixtures, name), droppedFiles)
	}
}

// compressFile writes path.gz.
func compressFile(t *testing.T, path string) {
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err = w.Write(data)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	require.NoError(t, writeFile(path+".gz", compressed.Bytes()))
}

// unpackDropped copies the fixture of the named node to a data directory.
func unpackDropped(t *testing.T, name, home string) {
	copyFiles(t, filepath.Join(droppedFixtures, name), home, []string{"identity.key", "network.json"})
	compressed, err := os.ReadFile(filepath.Join(droppedFixtures, name, "state.db.gz"))
	require.NoError(t, err)
	r, err := gzip.NewReader(bytes.NewReader(compressed))
	require.NoError(t, err)
	data, err := io.ReadAll(r)
	require.NoError(t, err)
	require.NoError(t, writeFile(filepath.Join(home, "state.db"), data))
}

// openDropped copies the fixtures, and starts no node.
func openDropped(t *testing.T) feedNet {
	n := planFeed(t)
	for _, name := range []string{"n1", "n2"} {
		unpackDropped(t, name, n.l.Home(name))
	}
	return n
}

func TestCompatFixtureOfDroppedKeysHasEveryRecord(t *testing.T) {
	authority, member := t.TempDir(), t.TempDir()
	unpackDropped(t, "n1", authority)
	unpackDropped(t, "n2", member)

	clock, _ := binary.Uvarint(localRecord(t, authority, "clock/main"))
	require.Greater(t, clock, uint64(counterWrites), "there is no dropped clock")
	stored := storedRecords(t, authority)
	require.False(t, strings.Contains(stored, "app/counter"), "the tombstone is still there")
	require.True(t, strings.Contains(stored, "the check was refused"), "there is no refused check")

	var pins struct{ Series, Parts int }
	record := localRecord(t, member, "pins/main")
	require.NoError(t, json.NewDecoder(bytes.NewReader(record)).Decode(&pins)) // a checksum follows the JSON
	require.Positive(t, pins.Parts)
	var part struct{ Entries [][]byte }
	record = localRecord(t, member, fmt.Sprintf("pins-%d-0/main", pins.Series))
	require.NoError(t, json.NewDecoder(bytes.NewReader(record)).Decode(&part))
	require.True(t, bytes.Contains(bytes.Join(part.Entries, nil), []byte("app/large/")), "the part has no pins")
}

func TestCompatFixtureOfDroppedKeysCreatesAKeyAboveItsOldVersion(t *testing.T) {
	t.Parallel()
	n := openDropped(t)
	n.startAuthority()
	n.set("n1", "app/counter", "again")
	values, err := n.client("n1").List(n.within(soon), api.ListOptions{Prefix: "app/counter"})
	require.NoError(t, err)
	require.Len(t, values, 1)
	require.Greater(t, uint64(values[0].Version), uint64(counterWrites))
}

func TestCompatFixtureOfDroppedKeysKeepsAllPinsUntilTheGapIsClosed(t *testing.T) {
	t.Parallel()
	n := openDropped(t)
	n.startWithFlags(n.nodes[1])
	held := n.appValues("n2")
	require.True(t, maps.Equal(droppedValues(), held), "n2 shows %d of %d keys", len(held), len(droppedValues()))
	n.startAuthority()
	n.cli("n2", "peers", "connect", n.authorityAddress())
	n.poll(n.within(2*soon), "the deleted keys to go", func() (any, bool) {
		left := len(n.appValues("n2"))
		return left, left == 0
	})
	require.Zero(t, len(n.appValues("n1")), "deleted keys have returned")
}

func TestCompatFixtureOfDroppedKeysKeepsARefusedCheckUntilItIsCorrected(t *testing.T) {
	t.Parallel()
	n := openDropped(t)
	n.startAuthority()
	n.awaitChecks("web", map[string]string{"script": "critical"})
	require.Contains(t, n.consulRequest(http.MethodGet, "agent/checks", ""), "the check was refused")
	status, answer := n.consulResponse(http.MethodPut, "agent/check/pass/script", "")
	require.NotEqual(t, http.StatusOK, status, answer)

	n.consulRequest(http.MethodPut, "agent/check/register", `{"ID":"script","Name":"script","ServiceID":"web","TTL":"1h"}`)
	n.consulRequest(http.MethodPut, "agent/check/pass/script", "")
	n.awaitChecks("web", map[string]string{"script": "passing"})
}
