package testnet

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

// In these tests, a release writes the stores that 0.2 introduced, and this checkout starts on them.

// oldestWithVoters returns 0.2, or the oldest later release that tests may run.
func oldestWithVoters() string { return testbin.Runnable("0.2")[0] }

// upRelease starts a testnet of a release. Its commands also use that release.
func upRelease(t *testing.T, version string, nodes, voters int) voterNet {
	t.Helper()
	o := real(t)
	o.Binary, o.Voters = testbin.Release(t, version), voters
	n := voterNet{upWith(t, o, nodes), map[string]*api.Client{}}
	for _, name := range n.names() {
		n.clients[name] = n.client(name)
	}
	return n
}

// upgrade restarts a node with this checkout's binary, and returns the testnet with commands that use it.
func (n voterNet) upgrade(name string) voterNet {
	n.t.Helper()
	n.testNet = n.using(currentBinary(n.t))
	n.restart(name)
	return n
}

// fencingToken takes and releases a lock, and returns the token of the grant.
func (n voterNet) fencingToken(name string) (token uint64) {
	n.t.Helper()
	_, err := fmt.Sscan(n.cli(name, "lock", "run", "compat", "--ttl", "60s", "--", "sh", "-c", "echo $P2PNODE_LOCK_TOKEN"), &token)
	require.NoError(n.t, err)
	return token
}

// consumeRecord returns the next record of the total-order log for a stored consumer, as the command prints it.
func (n voterNet) consumeRecord(name string) string {
	n.t.Helper()
	return n.cli(name, "broadcast", "watch", "test", "--order", "total", "--consumer", "books", "--replay", "--count", "1")
}

func TestCompatVotersUpgradeOneAtATime(t *testing.T) {
	t.Parallel()
	n := upRelease(t, oldestWithVoters(), 3, 3)
	ctx := n.within(5 * soon)
	require.Equal(t, 1, n.commit(ctx, "n1", "first"))
	require.Contains(t, n.consumeRecord("n1"), "first")
	token := n.fencingToken("n1")
	for i, name := range founders {
		n = n.upgrade(name)
		n.healthy(ctx, founders...)
		require.Equal(t, 1, n.commit(ctx, name, "first"), "the record's ID is remembered")
		require.Equal(t, i+2, n.commit(ctx, "n3", "after-"+name))
		require.Contains(t, n.consumeRecord("n1"), "after-"+name)
		previous := token
		token = n.fencingToken(name)
		require.Greater(t, token, previous)
	}
}

// The group has one voter, so everything must come from its own store.
func TestCompatVoterOpensSnapshotAndLog(t *testing.T) {
	t.Parallel()
	n := upRelease(t, oldestWithVoters(), 1, 1)
	ctx := n.within(10 * soon)
	n.commit(ctx, "n1", "in-snapshot")
	token := n.fencingToken("n1")
	const filler = 4800 // records of 16 KiB; a voter compacts its log at 72 MiB
	var senders errgroup.Group
	senders.SetLimit(16)
	for i := range filler {
		senders.Go(func() error {
			_, err := n.clients["n1"].Broadcast(ctx, "filler", bytes.Repeat([]byte("x"), 16<<10), api.BroadcastOptions{Order: api.OrderTotal, ID: fmt.Sprint(i)})
			return err
		})
	}
	require.NoError(t, senders.Wait())
	require.Equal(t, filler+2, n.commit(ctx, "n1", "in-log"))
	require.Regexp(t, `(?m)^p2pnode_consensus_snapshots_total [1-9]`, string(n.httpGet("n1", "/metrics")))

	n = n.upgrade("n1")
	require.Equal(t, 1, n.commit(ctx, "n1", "in-snapshot"))
	require.Equal(t, filler+3, n.commit(ctx, "n1", "new"))
	require.Contains(t, n.consumeRecord("n1"), "in-log")
	require.Greater(t, n.fencingToken("n1"), token)
}

func TestCompatCursorsResumeAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	n := upRelease(t, oldestWithVoters(), 2, 0)
	n.restartWithConfig("n1", `
[[handler]]
on = "broadcast:deploy"
timeout = "10m"
command = ["sh", "-c", 'echo "$(cat)" >>deployed']
`)
	handledUpTo := func(last string) (payloads []string) {
		n.poll(n.within(soon), "the handler to run for "+last, func() (any, bool) {
			text, _ := os.ReadFile(filepath.Join(n.l.home("n1"), "deployed"))
			payloads = strings.Fields(string(text))
			return payloads, slices.Contains(payloads, last)
		})
		return payloads
	}
	n.cli("n2", "broadcast", "send", "deploy", "v1")
	n.cli("n2", "broadcast", "send", "deploy", "v2")
	require.Equal(t, []string{"v1"}, n.consumeEvents("n1", 1))
	handledUpTo("v2")
	n.terminate("n1")
	n.cli("n2", "broadcast", "send", "deploy", "v3")

	n = n.upgrade("n2").upgrade("n1")
	n.cli("n2", "broadcast", "send", "deploy", "v4")
	require.Equal(t, []string{"v2", "v3", "v4"}, n.consumeEvents("n1", 3))
	// The stop may have interrupted the run for v2, which is then repeated.
	require.Equal(t, []string{"v1", "v2", "v3", "v4"}, slices.Compact(handledUpTo("v4")))
}

func TestCompatTagsRingsAndAdoptedKeysSurviveAnUpgrade(t *testing.T) {
	t.Parallel()
	n := upRelease(t, oldestWithVoters(), 2, 0)
	n.cli("n1", "tags", "set", "role=db", "zone=eu")
	n.cli("n1", "ring", "join", "cache")
	n.cli("n2", "state", "set", "app/adopted", "kept", "--wait", "all")
	n.terminate("n2")
	n.becomes(n.within(soon), "n1", "n2", "left")
	n.cli("n1", "access", "forget", "n2", "--keep-keys")

	n = n.upgrade("n1")
	require.Equal(t, "role=db\nwork=true\nzone=eu\n", n.cli("n1", "tags", "-q"))
	require.Contains(t, n.cli("n1", "ring", "get", "cache", "some-key"), "n1")
	require.Equal(t, map[string]string{"app/adopted": "kept"}, n.appValues("n1"))
}
