package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/testnet"
)

// Released voters are upgraded in turn, two of them onto new disks. Restart waits only until a node is ready.
func TestCompatVotersAreReadyOnlyWhenTheyVote(t *testing.T) {
	t.Parallel()
	o := real(t)
	current := o.Binary
	o.Binary, o.Voters = latestBinary(t), len(founders)
	n := voterNet{upWith(t, o, len(founders)).using(current), map[string]*api.Client{}}
	for _, name := range founders {
		n.clients[name] = n.client(name)
	}
	ctx := n.within(5 * time.Minute)
	require.Equal(t, 1, n.commit(ctx, "n1", "before"))
	n.each(ctx, testnet.Restart, "n1")
	for _, name := range founders[1:] {
		n.each(ctx, testnet.Kill, name)
		for _, file := range []string{"consensus.db", "consensus.pin", "state.db"} {
			require.NoError(t, os.Remove(filepath.Join(n.l.Home(name), file)))
		}
		n.each(ctx, testnet.Restart, name)
		s, err := n.clients[name].Consensus(ctx)
		require.NoError(t, err)
		require.Contains(t, []string{consensus.RoleFollower, consensus.RoleLeader}, s.Role)
	}
	require.Equal(t, 2, n.commit(ctx, "n3", "after"))
}
