package testnet

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
)

func killAll(t *testing.T, o Options) {
	t.Helper()
	nodes, err := List(o)
	require.NoError(t, err)
	for _, n := range nodes {
		_, err := Kill(t.Context(), o, n.Name)
		require.NoError(t, err)
	}
}

func TestUpResumesAStoppedTestnet(t *testing.T) {
	t.Parallel()
	n := upGroup(t, 3)
	ctx := n.within(5 * soon)
	n.cli("n1", "state", "set", "app/color", "teal", "--wait", "all")
	require.Equal(t, 1, n.commit(ctx, "n1", "first"))
	n.cli("n2", "topics", "join", "extra")
	require.NoError(t, Partition(ctx, n.o, [][]string{{"n3"}}))
	killAll(t, n.o)
	p, err := n.l.load()
	require.NoError(t, err)
	squatter, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", p.Nodes[0].Port))
	require.NoError(t, err)
	defer squatter.Close()

	r, err := Up(ctx, n.o, 4)
	require.NoError(t, err)
	require.True(t, r.Resumed)
	for i, pn := range p.Nodes {
		require.Equal(t, pn.ID, r.Nodes[i].ID)
	}
	require.Equal(t, p.Nodes[1].address(), r.Nodes[1].Address)
	require.Equal(t, map[string]string{"app/color": "teal"}, n.appValues("n4"))
	require.Equal(t, 2, n.commit(ctx, "n3", "second"))
}

func TestUpThatIsRefusedOrInterruptedKeepsAStoppedTestnet(t *testing.T) {
	t.Setenv("FAKE_MEMBERS", "2")
	o := fake(t, "node")
	o.Config = "state.max_memory = 48\n"
	r, err := Up(t.Context(), o, 2)
	require.NoError(t, err)
	require.False(t, r.Resumed)
	data := filepath.Join(r.Nodes[1].Home, "data")
	require.NoError(t, writeFile(data, nil))
	killAll(t, o)

	otherSetting, otherVoters := o, o
	otherSetting.Config, otherVoters.Voters = "state.max_memory = 64\n", 1
	for _, c := range []struct {
		o     Options
		nodes int
	}{{o, 1}, {otherSetting, 2}, {otherVoters, 2}} {
		_, err = Up(t.Context(), c.o, c.nodes)
		requireCode(t, err, node.CodeBadUsage, node.ExitUsage)
	}

	t.Setenv(helperEnv, "wait") // the nodes never become ready
	l, err := o.layout()
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		for ps, err := l.processes(); err == nil && len(ps) == 0 && ctx.Err() == nil; {
			ps, err = l.processes()
		}
	}()
	_, err = Up(ctx, o, 2)
	require.ErrorIs(t, err, context.Canceled)
	require.FileExists(t, data)

	t.Setenv(helperEnv, "node")
	_, err = Up(t.Context(), o, 2)
	require.NoError(t, err, "the same settings are accepted")
}

// The copy's LOCK names the process and the socket of the original.
func TestCopyOfARunningNodesHomeDoesNotLeadToThatNode(t *testing.T) {
	t.Parallel()
	n := up(t, 2)
	n.kill("n2")
	require.NoError(t, os.RemoveAll(n.l.home("n2")))
	copyFiles(t, n.l.home("n1"), n.l.home("n2"), []string{pidFile, dataDirLock})

	out, err := exec.Command(n.l.binary, "stop", "--home", n.l.home("n2")).CombinedOutput()
	require.Equal(t, node.ExitUnreachable, exitCode(t, err), string(out))
	_, err = Kill(t.Context(), n.o, "n2")
	require.NoError(t, err)
	n.cli("n1", "status")
}
