package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet"
)

func TestHandlerRepeatsTheRunThatAKillInterrupted(t *testing.T) {
	t.Parallel()
	n := up(t, 2)
	n.cli("n2", "broadcast", "send", "deploy", "before-the-handler")
	n.restartWithConfig("n2", `
[[handler]]
on = "broadcast:deploy"
timeout = "10m"
command = ["sh", "-c", '''
p=$(cat)
if [ "$p" = slow ] && [ ! -e sleeper ]; then echo $$ >sleeper; exec sleep 600; fi
echo "$p" >>deployed
''']
`)
	read := func(file string) []string {
		text, _ := os.ReadFile(filepath.Join(n.l.Home("n2"), file))
		return strings.Fields(string(text))
	}
	for _, payload := range []string{"first", "slow", "queued"} {
		n.cli("n1", "broadcast", "send", "deploy", payload)
	}
	n.poll(n.within(2*soon), "the slow run to begin", func() (any, bool) { return read("deployed"), len(read("sleeper")) == 1 })
	_, err := testnet.Kill(t.Context(), n.o, "n2")
	require.NoError(t, err)
	n.poll(n.within(soon), "the program to die with its node", func() (any, bool) {
		stat, err := os.ReadFile("/proc/" + read("sleeper")[0] + "/stat")
		return string(stat), err != nil || strings.Contains(string(stat), ") Z ")
	})
	require.Equal(t, []string{"first"}, read("deployed"))

	n.cli("n1", "broadcast", "send", "deploy", "while-down")
	_, err = testnet.Restart(t.Context(), n.o, "n2")
	require.NoError(t, err)
	n.poll(n.within(2*soon), "the last event", func() (any, bool) { return read("deployed"), slices.Contains(read("deployed"), "while-down") })
	require.Equal(t, []string{"first", "slow", "queued", "while-down"}, read("deployed"))
}
