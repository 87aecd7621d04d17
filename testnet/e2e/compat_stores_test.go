package e2e

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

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
	n := upRelease(t, testbin.Latest, 3, 3)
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
