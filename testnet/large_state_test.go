package testnet

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

// setLarge writes the i-th of a series of values of which 16 fill the base limits.
func (n testNet) setLarge(name string, i int) error {
	key := fmt.Sprintf("large/%02d", i)
	_, err := n.client(name).Set(n.within(soon), key, make([]byte, wire.MaxValue-len(key)-len("application/octet-stream")), api.WriteOptions{})
	return err
}

func TestCompatAReleasedMemberLowersTheQuota(t *testing.T) {
	t.Parallel()
	released := testbin.Release(t, "0.1")
	n := upMixed(t, currentBinary(t), released)
	for i := range 16 {
		require.NoError(t, n.setLarge("n1", i))
	}
	n.agree(n.within(soon))
	var refused *api.Error
	require.ErrorAs(t, n.setLarge("n1", 16), &refused)
	require.Equal(t, node.CodeQuotaExceeded, refused.Code)
	require.Contains(t, refused.Detail, `until these members are upgraded: "n2"`)
	require.Contains(t, refused.Hint, "p2pnode access forget NAME")

	_, err := Restart(t.Context(), n.o, "n2") // with the current binary
	require.NoError(t, err)
	n.agree(n.within(soon))
	require.NoError(t, n.setLarge("n1", 16))
	n.agree(n.within(soon))
	require.Contains(t, n.cli("n2", "state", "ls"), "large/16")
}

func TestCompatAReleasedNodeJoinsALargeOwner(t *testing.T) {
	t.Parallel()
	released := testbin.Release(t, "0.1")
	n, p := planNet(t, 3)
	start := func(i int, binary string) {
		c, err := n.using(binary).l.spawn(p.Nodes[i], n.l.bootstraps(p, i))
		require.NoError(t, err)
		p.Nodes[i].ID, err = c.ready(n.within(soon))
		require.NoError(t, err)
		require.NoError(t, n.l.save(p))
	}
	start(0, currentBinary(t))
	start(1, currentBinary(t))
	for i := range 17 {
		require.NoError(t, n.setLarge("n1", i))
	}
	n.cli("n2", "state", "set", "before", "1")
	start(2, released)
	n.poll(n.within(soon), "n1 to name the released node", func() (any, bool) {
		out := n.cli("n1", "status")
		return out, strings.Contains(out, "is too large for n3")
	})
	n.cli("n1", "state", "del", "large/16")
	n.cli("n2", "state", "set", "after", "2")
	n.cli("n3", "state", "set", "released", "3")
	n.sees(n.within(soon), "n3", "before", "1")
	n.sees(n.within(soon), "n3", "after", "2")
	n.sees(n.within(soon), "n1", "released", "3")

	n.cli("n1", "state", "del", "large/15") // now the state fits
	n.agree(n.within(soon))
	require.Contains(t, n.cli("n3", "state", "ls"), "large/14")
}

func TestUpPassesSettingsToItsNodes(t *testing.T) {
	t.Parallel()
	o := real(t)
	o.Config = "state.max_memory = 48\n"
	n := upWith(t, o, 1)
	status, err := n.client("n1").Status(n.within(soon))
	require.NoError(t, err)
	require.EqualValues(t, 48<<20, status.Memory.LimitBytes)
}
