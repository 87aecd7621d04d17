package e2e

// This file covers what release 0.5 began to store: state.db.redo, marks, gaps, published topics, a reader's store and
// services with several checks. The fixture is a private network that publishes the topic prices:
//
//	n1  the authority, killed just after it wrote app/logged. It has a mark for n4, and a service with two checks.
//	n2  a member that was away until the tombstone of app/gone was dropped, so it has a pin and a gap.
//	n3  a reader of prices
//	n4  retired; n1 has adopted its keys, and then deleted one
//
// Only TestCompatFixtureOfFeedHasEveryRecord and requireMark know the formats of 0.5. The other tests check what users see.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
)

var feedFixtures = filepath.Join(fixtureDir("0.5"), "private")

// feedFiles are the fixtures of each node, from its data directory.
var feedFiles = map[string][]string{
	"n1": {"identity.key", "network.json", "state.db", "state.db.redo"},
	"n2": {"identity.key", "network.json", "state.db"},
	"n3": {"identity.key", "network.json", "state.db"},
	"n4": {"identity.key", "network.json", "state.db"},
}

// feedValues is what the authority showed when it was killed.
var feedValues = map[string]string{"app/adopted": "of n4", "app/logged": "last"}

// feedNet is the fixture's network. Its fifth node has a new identity.
type feedNet struct {
	crashNet
	consul string // the address of the authority's Consul listener
}

func planFeed(t *testing.T) feedNet {
	n, p := planNet(t, 5)
	return feedNet{crashNet{n, p.Nodes}, fmt.Sprint("127.0.0.1:", porttest.Reserve(t))}
}

// openFeed copies the fixtures, and starts no node.
func openFeed(t *testing.T) feedNet {
	n := planFeed(t)
	for name, files := range feedFiles {
		copyFiles(t, filepath.Join(feedFixtures, name), n.l.Home(name), files)
	}
	return n
}

func (n feedNet) startAuthority(flags ...string) {
	n.t.Helper()
	config := fmt.Sprintf("state.tombstone_ttl = '1m'\nconsul.listen = %q\nconsul.register = true\n", n.consul)
	require.NoError(n.t, writeFile(filepath.Join(n.l.Home("n1"), "config.toml"), []byte(config)))
	n.startWithFlags(n.nodes[0], append(flags, "--topic", "main", "--topic", "prices")...)
}

func (n feedNet) authorityAddress() string { return n.nodes[0].Address() + "/p2p/" + n.idOf("n1") }

func (n feedNet) startReader(pn testnet.PlannedNode) {
	n.t.Helper()
	n.startWithFlags(pn, "--topic", "prices", "--authority", n.idOf("n1"), "--bootstrap", n.authorityAddress())
}

// consulResponse returns the status and the body of the authority's response.
func (n feedNet) consulResponse(method, path, body string) (status int, answer string) {
	n.t.Helper()
	url := "http://" + n.consul + "/v1/" + path
	request, err := http.NewRequestWithContext(n.t.Context(), method, url, strings.NewReader(body))
	require.NoError(n.t, err)
	response, err := http.DefaultClient.Do(request)
	require.NoError(n.t, err)
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	require.NoError(n.t, err)
	return response.StatusCode, string(data)
}

// consulRequest returns the body of the authority's response, which must be successful.
func (n feedNet) consulRequest(method, path, body string) (answer string) {
	n.t.Helper()
	n.poll(n.within(soon), method+" "+path, func() (any, bool) { // the catalog is unavailable just after a start
		var status int
		status, answer = n.consulResponse(method, path, body)
		return answer, status == http.StatusOK
	})
	return answer
}

// awaitChecks waits until the checks of a service have the given statuses, by their IDs.
func (n feedNet) awaitChecks(service string, want map[string]string) {
	n.t.Helper()
	n.poll(n.within(soon), fmt.Sprint("the checks ", want), func() (any, bool) {
		var checks []struct{ CheckID, Status string }
		answer := n.consulRequest(http.MethodGet, "health/checks/"+service, "")
		require.NoError(n.t, json.Unmarshal([]byte(answer), &checks))
		got := map[string]string{}
		for _, c := range checks {
			got[c.CheckID] = c.Status
		}
		return got, maps.Equal(got, want)
	})
}

func TestMakeFixturesOfFeed(t *testing.T) {
	if *updateFixtures != "0.5" {
		t.Skip("run it with -update-fixtures 0.5")
	}
	n := planFeed(t)
	n.testNet = n.using(testbin.Release(t, "0.5"))
	n.startAuthority("--private")
	token := n.cli("n1", "access", "invite", "--uses", "2")
	for _, pn := range []testnet.PlannedNode{n.nodes[1], n.nodes[3]} {
		n.startWithFlags(pn, "--invite", strings.TrimSpace(token))
		n.becomes(n.within(soon), "n1", pn.Name, "alive")
	}
	n.cli("n1", "access", "publish", "prices")
	n.cli("n1", "state", "set", "tea", "3", "--topic", "prices")
	n.startReader(n.nodes[2])
	n.sees(n.within(soon), "n3", "tea", "3")
	n.consulRequest(http.MethodPut, "agent/service/register",
		`{"Name":"web","Port":80,"Checks":[{"CheckID":"first","TTL":"1h"},{"CheckID":"second","TTL":"1h"}]}`)
	n.cli("n1", "state", "set", "app/gone", "of n1", "--wait", "all")
	n.cli("n4", "state", "set", "app/adopted", "of n4", "--wait", "all")
	n.cli("n4", "state", "set", "app/deleted", "of n4", "--wait", "all")
	n.terminate("n3")
	for _, name := range []string{"n2", "n4"} {
		n.terminate(name)
		n.becomes(n.within(soon), "n1", name, "left")
	}

	n.cli("n1", "access", "retire", "n4")
	n.cli("n1", "state", "del", "app/gone")
	n.poll(n.within(5*soon), "the tombstone and the retired copy to go", func() (any, bool) {
		tombstones, err := n.client("n1").List(n.within(soon), api.ListOptions{Prefix: "app/gone", Tombstones: true})
		require.NoError(t, err)
		export := n.cli("n1", "state", "export", "--topic", "main")
		return tombstones, len(tombstones) == 0 && !strings.Contains(export, n.idOf("n4"))
	})
	n.cli("n1", "state", "del", "app/deleted")
	export := filepath.Join(t.TempDir(), "export.ndjson")
	n.cli("n1", "state", "export", "--topic", "main", "-o", export)
	n.terminate("n1") // moves everything so far into state.db

	// An import gives n2 the authority's copy without a peer that could close the gap.
	n.startWithFlags(n.nodes[1])
	n.cli("n2", "state", "import", export)
	require.Equal(t, "of n1", n.appValues("n2")["app/gone"])
	n.terminate("n2")

	n.startAuthority()
	n.set("n1", "app/logged", "last")
	require.Equal(t, feedValues, n.appValues("n1"))
	n.kill("n1")
	for name, files := range feedFiles {
		copyFiles(t, n.l.Home(name), filepath.Join(feedFixtures, name), files)
	}
}

// localRecord returns a record of store.Store.SetLocal from the state.db of a data directory.
func localRecord(t *testing.T, home, name string) (record []byte) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(home, "state.db"), 0, &bbolt.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		record = bytes.Clone(tx.Bucket([]byte("meta")).Get([]byte("local/" + name)))
		return nil
	}))
	return record
}

// fixtureID returns the peer ID of a data directory among the fixtures.
func fixtureID(t *testing.T, home string) peer.ID {
	t.Helper()
	dir := t.TempDir()
	copyFiles(t, home, dir, []string{"identity.key"}) // with the mode that LoadIdentity requires
	key, err := node.LoadIdentity(filepath.Join(dir, "identity.key"))
	require.NoError(t, err)
	id, err := peer.IDFromPrivateKey(key)
	require.NoError(t, err)
	return id
}

// requireMark checks that the authority's data directory has a mark for the retired member.
func requireMark(t *testing.T, home string) {
	t.Helper()
	key, err := fixtureID(t, filepath.Join(feedFixtures, "n4")).ExtractPublicKey()
	require.NoError(t, err)
	owner, err := key.Raw()
	require.NoError(t, err)
	require.True(t, bytes.Contains(localRecord(t, home, "received/main"), owner), "there is no mark for n4")
}

func TestCompatFixtureOfFeedHasEveryRecord(t *testing.T) {
	authority := filepath.Join(feedFixtures, "n1")
	requireMark(t, authority)
	require.NotContains(t, storedRecords(t, authority), "app/logged")
	redo, err := os.ReadFile(filepath.Join(authority, "state.db.redo"))
	require.NoError(t, err)
	require.Contains(t, string(redo), "app/logged")

	var pins struct {
		Groups []struct{ Entries [][]byte }
		Gaps   []byte
	}
	record := localRecord(t, filepath.Join(feedFixtures, "n2"), "pins/main")
	require.NoError(t, json.NewDecoder(bytes.NewReader(record)).Decode(&pins)) // a checksum follows the JSON
	require.Greater(t, len(pins.Gaps), len(wire.ID{}), "there is no gap")
	var pinned []byte
	for _, group := range pins.Groups {
		pinned = append(pinned, bytes.Join(group.Entries, nil)...)
	}
	require.Contains(t, string(pinned), "app/gone")
}

func TestCompatFixtureOfFeedKeepsKeysAndMarks(t *testing.T) {
	t.Parallel()
	n := openFeed(t)
	n.startAuthority()
	require.Equal(t, feedValues, n.appValues("n1"))
	n.terminate("n1")
	requireMark(t, n.l.Home("n1"))

	n.startAuthority()
	n.cli("n1", "access", "grant", n.idOf("n4"))
	n.join(n.nodes[3])
	n.set("n4", "back", "yes")
	n.sees(n.within(soon), "n1", "back", "yes")
	require.Equal(t, feedValues, n.appValues("n1"))
}

func TestCompatFixtureOfFeedKeepsAPinUntilItsGapIsClosed(t *testing.T) {
	t.Parallel()
	n := openFeed(t)
	n.startWithFlags(n.nodes[1])
	require.Equal(t, "of n1", n.appValues("n2")["app/gone"])
	n.startAuthority()
	n.cli("n2", "peers", "connect", n.authorityAddress())
	n.poll(n.within(2*soon), "the deleted keys to go", func() (any, bool) {
		held := n.appValues("n2")
		return held, maps.Equal(held, feedValues)
	})
	require.Equal(t, feedValues, n.appValues("n1"))
}

func TestCompatFixtureOfFeedIsStillPublished(t *testing.T) {
	t.Parallel()
	n := openFeed(t)
	n.startWithFlags(n.nodes[2], "--topic", "prices")
	require.Equal(t, "3\n", n.cli("n3", "state", "get", "tea"), "from the reader's store")
	n.startAuthority()
	n.cli("n3", "peers", "connect", n.authorityAddress())
	n.startReader(n.nodes[4])
	n.cli("n1", "state", "set", "tea", "4", "--topic", "prices")
	for _, name := range []string{"n3", "n5"} {
		n.sees(n.within(soon), name, "tea", "4")
	}
}

func TestCompatFixtureOfFeedKeepsBothChecksOfAService(t *testing.T) {
	t.Parallel()
	n := openFeed(t)
	n.startAuthority()
	n.consulRequest(http.MethodPut, "agent/check/pass/first", "")
	n.awaitChecks("web", map[string]string{"first": "passing", "second": "critical"})
	n.consulRequest(http.MethodPut, "agent/check/pass/second", "")
	n.awaitChecks("web", map[string]string{"first": "passing", "second": "passing"})
}
