package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/testnet"
)

func TestUpResumesAStoppedTestnet(t *testing.T) {
	t.Parallel()
	n := upGroup(t, 3)
	ctx := n.within(5 * soon)
	n.cli("n1", "state", "set", "app/color", "teal", "--wait", "all")
	require.Equal(t, 1, n.commit(ctx, "n1", "first"))
	n.cli("n2", "topics", "join", "extra")
	require.NoError(t, testnet.Partition(ctx, n.o, [][]string{{"n3"}}))
	n.each(ctx, testnet.Kill, n.names()...)
	p, err := n.l.Load()
	require.NoError(t, err)
	squatter, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", p.Nodes[0].Port))
	require.NoError(t, err)
	defer squatter.Close()

	r, err := testnet.Up(ctx, n.o, 4)
	require.NoError(t, err)
	require.True(t, r.Resumed)
	for i, pn := range p.Nodes {
		require.Equal(t, pn.ID, r.Nodes[i].ID)
	}
	require.Equal(t, p.Nodes[1].Address(), r.Nodes[1].Address)
	require.Equal(t, map[string]string{"app/color": "teal"}, n.appValues("n4"))
	require.Equal(t, 2, n.commit(ctx, "n3", "second"))
}

// The copy's LOCK names the process and the socket of the original.
func TestCopyOfARunningNodesHomeDoesNotLeadToThatNode(t *testing.T) {
	t.Parallel()
	n := up(t, 2)
	n.kill("n2")
	require.NoError(t, os.RemoveAll(n.l.Home("n2")))
	copyFiles(t, n.l.Home("n1"), n.l.Home("n2"), []string{pidFile, dataDirLock})

	out, err := exec.Command(n.l.Binary, "stop", "--home", n.l.Home("n2")).CombinedOutput()
	require.Equal(t, node.ExitUnreachable, exitCode(t, err), string(out))
	_, err = testnet.Kill(t.Context(), n.o, "n2")
	require.NoError(t, err)
	n.cli("n1", "status")
}
