package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/client"
	"github.com/p2pnode/p2pnode/testnet"
)

// An older store stands for the changes that a crash loses.
func TestWatchesAndHandlersDoNotGoBackInTime(t *testing.T) {
	t.Parallel()
	n := up(t, 2)
	ctx := n.within(4 * soon)
	log := filepath.Join(t.TempDir(), "runs")
	n.restartWithConfig("n2", fmt.Sprintf(`[[handler]]
on = "state:k/"
from = ["*"]
command = ["sh", "-c", 'echo $P2PNODE_CHANGE $P2PNODE_NAME $(cat) >>"$0"', %q]
`, log))
	awaitRun := func(line string) (runs string) {
		n.poll(ctx, line, func() (any, bool) {
			text, _ := os.ReadFile(log) // the first run creates it
			runs = string(text)
			return runs, strings.Contains(runs, line+"\n")
		})
		return runs
	}
	writer := n.lightClient("n1", client.Config{})
	n.set("n1", "k/deleted", "old")
	n.set("n1", "k/changed", "old")
	n.agree(ctx)
	n.terminate("n2")
	older, err := os.ReadFile(n.storeOf("n2"))
	require.NoError(t, err)
	n.restart("n2")
	require.NoError(t, writer.Apply(ctx, client.Batch{
		Set: map[string][]byte{"k/created": []byte("new"), "k/changed": []byte("new")}, Delete: []string{"k/deleted"},
	}, client.WriteOptions{}))
	n.agree(ctx)
	n.set("n2", "k/mark", "1")
	n.agree(ctx)
	awaitRun("put k/created new")
	before := awaitRun("put k/mark 1")

	watch := func(cfg client.Config) <-chan string {
		changes, c := make(chan string, 100), n.lightClient("n2", cfg)
		go func() {
			defer close(changes)
			for change := range c.Watch(ctx, "k/") {
				changes <- strings.TrimSpace(fmt.Sprintf("%s %s %s", change.Kind, change.Key, change.Value))
			}
		}()
		return changes
	}
	resumed := watch(client.Config{})
	for _, want := range []string{"put k/changed new", "put k/created new", "put k/mark 1", "synced"} {
		require.Equal(t, want, <-resumed)
	}

	n.terminate("n2")
	n.terminate("n1") // after a crash, it might not have stored k/mark, which n2 must get back from it
	require.NoError(t, os.WriteFile(n.storeOf("n2"), older, 0o600))
	n.startAlone("n2")
	fresh := watch(client.Config{RequireCurrent: true})
	n.set("n2", "k/own", "1")
	awaitRun("put k/own 1") // a write on the node itself does not wait
	n.restart("n1")
	require.Equal(t, "put k/own 1", <-resumed)
	for _, want := range []string{"put k/changed new", "put k/created new", "put k/mark 1", "put k/own 1", "synced"} {
		require.Equal(t, want, <-fresh)
	}

	n.set("n1", "k/last", "1")
	require.Equal(t, "put k/last 1", <-resumed)
	require.NotRegexp(t, "old|del k/[cm]", strings.TrimPrefix(awaitRun("put k/last 1"), before))
}

func TestMemberWatchLosesNoMemberWhenTheDiskIsLost(t *testing.T) {
	t.Parallel()
	n := up(t, 2)
	ctx, c := n.within(4*soon), n.lightClient("n2", client.Config{})
	lists := make(chan []client.Member, 100)
	go func() {
		defer close(lists)
		for list := range c.WatchMembers(ctx) {
			lists <- list
		}
	}()
	require.Len(t, <-lists, 2)
	n.terminate("n2")
	n.terminate("n1")
	require.NoError(t, os.Remove(n.storeOf("n2")))
	n.restart("n2")
	n.restart("n1")
	_, err := testnet.Add(ctx, n.o)
	require.NoError(t, err)
	for list := <-lists; len(list) != 3; list = <-lists {
		require.Len(t, list, 2)
	}
}
