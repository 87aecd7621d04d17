package testnet

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
)

func TestCompatUpgradeRerunsNoStateHandlerAndEnablesTaggedEvents(t *testing.T) {
	t.Parallel()
	n := upRelease(t, "0.2", 2, 0)
	n.cli("n1", "state", "set", "app/old", "1")
	n.restartWithConfig("n1", `
[[handler]]
on = "state:app/"
command = ["sh", "-c", 'echo $P2PNODE_NAME >>ran']
`)
	n = n.upgrade("n1")
	n.cli("n2", "state", "set", "app/new", "1")
	var ran []byte
	n.poll(n.within(soon), "the handler to run", func() (any, bool) {
		ran, _ = os.ReadFile(filepath.Join(n.l.home("n1"), "ran"))
		return string(ran), bytes.Contains(ran, []byte("app/new\n"))
	})
	require.Equal(t, "app/new\n", string(ran))

	send := func() error {
		_, err := n.client("n1").Broadcast(t.Context(), "deploy", nil, api.BroadcastOptions{Tags: "role=web"})
		return err
	}
	require.ErrorContains(t, send(), `ignores the tags of an event: "n2"`)
	n = n.upgrade("n2")
	n.poll(n.within(soon), "a tagged event to be accepted", func() (any, bool) { err := send(); return err, err == nil })
}
