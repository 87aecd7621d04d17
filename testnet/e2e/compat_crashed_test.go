package e2e

// This file covers what release 0.4 began to store: the redo log, pins, handovers, the access log, names, read-only
// members and limited tokens. The fixture is a private network:
//
//	n1  the authority, killed just after it wrote app/logged
//	n2  retired while it was stopped; n1 has adopted its keys, and then deleted one
//	n3  read-only
//	n4  stopped, and the only permitted writer of app/pinned, so n1 shows its own earlier value from a pin
//
// Only TestCompatFixtureOfCrashHasEveryRecord knows the formats of 0.4. The other tests check what users see.

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

var crashFixtures = filepath.Join(fixtureDir("0.4"), "private")

// crashFiles are the fixtures of each node: its data directory, and what its commands printed.
var crashFiles = map[string][]string{
	"n1": {
		"identity.key", "network.json", "state.db", "state.db.log", "api-tokens.json",
		"cron.token", "tokens.json", "access-log.json",
	},
	"n2": {"identity.key", "network.json", "state.db"},
	"n3": {"identity.key", "network.json"},
}

// crashValues is what the authority showed when it was killed.
var crashValues = map[string]string{"app/adopted": "of n2", "app/pinned": "of n1", "app/logged": "last"}

func TestMakeFixturesOfCrash(t *testing.T) {
	if *updateFixtures != "0.4" {
		t.Skip("run it with -update-fixtures 0.4")
	}
	n, p := planNet(t, 4)
	n = n.using(testbin.Release(t, "0.4"))
	save := func(file, line string) {
		out := n.cli("n1", strings.Fields(line)...)
		require.NoError(t, writeFile(filepath.Join(n.l.Home("n1"), file), []byte(out)))
	}
	n.startWithFlags(p.Nodes[0], "--private")
	for _, pn := range p.Nodes[1:] {
		n.startWithFlags(pn, "--invite", strings.TrimSpace(n.cli("n1", "access", "invite")))
		n.becomes(n.within(soon), "n1", pn.Name, "alive")
	}
	save("cron.token", "token create cron --scope write --service cron --lock nightly")
	n.cli("n1", "token", "create", "temporary", "--expires", "3650d")
	save("tokens.json", "token ls --json")
	n.cli("n1", "access", "grant", "n3", "--read-only")
	n.cli("n1", "state", "set", "app/pinned", "of n1", "--wait", "all")
	n.cli("n2", "state", "set", "app/adopted", "of n2", "--wait", "all")
	n.cli("n2", "state", "set", "app/deleted", "of n2", "--wait", "all")
	for _, name := range n.names("n1") {
		n.terminate(name)
		n.becomes(n.within(soon), "n1", name, "left")
	}
	n.cli("n1", "access", "retire", "n2")
	n.poll(n.within(3*soon), "the handover", func() (any, bool) {
		log, err := os.ReadFile(n.storeOf("n1") + ".log")
		return err, strings.Contains(string(log), "~/.p2pnode/handover/")
	})
	n.cli("n1", "state", "del", "app/deleted")
	n.cli("n1", "access", "grant", "n4", "--write", "app/pinned", "--force")

	n.terminate("n1") // moves everything so far into state.db
	n.startWithFlags(p.Nodes[0])
	save("access-log.json", "access log --json")
	n.set("n1", "app/logged", "last")
	require.Equal(t, crashValues, n.appValues("n1"))
	n.kill("n1")
	for name, files := range crashFiles {
		copyFiles(t, n.l.Home(name), filepath.Join(crashFixtures, name), files)
	}
}

// crashFile returns one of the authority's fixtures.
func crashFile(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(crashFixtures, "n1", name))
	require.NoError(t, err)
	return string(data)
}

// storedRecords returns all keys and values in the state.db of a data directory, without its free pages or its redo log.
func storedRecords(t *testing.T, home string) string {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(home, "state.db"), 0, &bbolt.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	var all strings.Builder
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, bucket *bbolt.Bucket) error {
			return bucket.ForEach(func(key, value []byte) error {
				all.Write(key)
				all.Write(value)
				return nil
			})
		})
	}))
	return all.String()
}

func TestCompatFixtureOfCrashHasEveryRecord(t *testing.T) {
	stored := storedRecords(t, filepath.Join(crashFixtures, "n1"))
	for what, text := range map[string]string{
		"a pin":              "local/pins/main",
		"a handover":         "~/.p2pnode/handover/",
		"the access log":     "access/log/",
		"a name":             "access/name/n3",
		"a read-only member": "read-only",
	} {
		require.True(t, strings.Contains(stored, text), "state.db lacks %s", what)
	}
	require.NotContains(t, stored, "app/logged")
	require.Contains(t, crashFile(t, "state.db.log"), "app/logged")
	require.Contains(t, storedRecords(t, filepath.Join(crashFixtures, "n2")), "app/deleted")
	for _, text := range []string{"expires", "service", "nightly"} {
		require.Contains(t, crashFile(t, "api-tokens.json"), text)
	}
}

// crashNet is the fixture's network on this checkout. Its fourth node has a new identity.
type crashNet struct {
	testNet
	nodes []testnet.PlannedNode
}

// upAfterCrash starts only the authority.
func upAfterCrash(t *testing.T) crashNet {
	n, p := planNet(t, 4)
	for name, files := range crashFiles {
		copyFiles(t, filepath.Join(crashFixtures, name), n.l.Home(name), files)
	}
	n.startWithFlags(p.Nodes[0])
	return crashNet{n, p.Nodes}
}

func (n crashNet) idOf(name string) string { return strings.TrimSpace(n.cli(name, "id")) }

// join starts a node, and waits until it has the authority's keys.
func (n crashNet) join(pn testnet.PlannedNode, flags ...string) {
	n.t.Helper()
	n.startWithFlags(pn, append(flags, "--bootstrap", n.nodes[0].Address()+"/p2p/"+n.idOf("n1"))...)
	n.sees(n.within(soon), pn.Name, "app/logged", "last")
}

func TestCompatFixtureOfCrashKeepsKeysAndAccessLog(t *testing.T) {
	t.Parallel()
	n := upAfterCrash(t)
	require.Equal(t, crashValues, n.appValues("n1"))
	require.NoFileExists(t, n.storeOf("n1")+".log")
	n.kill("n1")
	n.startWithFlags(n.nodes[0])
	require.Equal(t, crashValues, n.appValues("n1"), "after a second crash")
	requireSameItems(t, crashFile(t, "access-log.json"), n.cli("n1", "access", "log", "--json"))
}

// requireSameItems compares two listings in JSON. The current one may have further items and fields.
func requireSameItems(t *testing.T, releasedJSON, currentJSON string) {
	t.Helper()
	var released, current struct{ Items []map[string]any }
	require.NoError(t, json.Unmarshal([]byte(releasedJSON), &released))
	require.NoError(t, json.Unmarshal([]byte(currentJSON), &current))
	require.NotEmpty(t, released.Items)
	require.GreaterOrEqual(t, len(current.Items), len(released.Items))
	for i, item := range released.Items {
		delete(item, "expired") // depends on today's date
		require.Subset(t, current.Items[i], item)
	}
}

func TestCompatFixtureOfCrashReadmitsRetiredMember(t *testing.T) {
	t.Parallel()
	n := upAfterCrash(t)
	retired := n.idOf("n2")
	n.cli("n1", "access", "grant", retired)
	n.join(n.nodes[1])
	n.set("n2", "back", "yes")
	n.sees(n.within(soon), "n1", "back", "yes")
	require.Equal(t, crashValues, n.appValues("n1"))
	require.Equal(t, "of n2", n.appValues("n2")["app/adopted"])
	require.NotContains(t, n.appValues("n2"), "app/deleted")
}

func TestCompatFixtureOfCrashKeepsRolesAndNames(t *testing.T) {
	t.Parallel()
	n := upAfterCrash(t)
	// Another member uses the name n3 before its owner is back.
	n.join(n.nodes[3], "--name", "n3", "--invite", strings.TrimSpace(n.cli("n1", "access", "invite")))
	n.becomes(n.within(soon), "n1", n.idOf("n4"), "alive")
	n.join(n.nodes[2])
	n.becomes(n.within(soon), "n1", n.idOf("n3"), "alive")
	var named struct{ ID string }
	require.NoError(t, json.Unmarshal([]byte(n.cli("n1", "members", "n3", "--json")), &named))
	require.Equal(t, n.idOf("n3"), named.ID)

	_, err := runIn("", n.l.Binary, "--home", n.l.Home("n3"), "state", "set", "app/other", "1")
	require.Equal(t, node.ExitRefused, exitCode(t, err))
	require.ErrorContains(t, err, "read-only")
}

func TestCompatFixtureOfCrashKeepsTokenLimits(t *testing.T) {
	t.Parallel()
	n := upAfterCrash(t)
	requireSameItems(t, crashFile(t, "tokens.json"), n.cli("n1", "token", "ls", "--json"))
	home := n.l.Home("n1")
	for line, want := range map[string]int{
		"service register cron --port 80": 0,
		"service register web --port 80":  node.ExitRefused,
		"state set app/other 1":           node.ExitRefused,
	} {
		cmd := command(n.within(soon), n.l.Binary, append([]string{"--home", home}, strings.Fields(line)...)...)
		cmd.Env = testnet.Environment("P2PNODE_TOKEN_FILE=" + filepath.Join(home, "cron.token"))
		require.Equal(t, want, exitCode(t, cmd.Run()), line)
	}
}
