package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

// consumeEvents runs broadcast watch as a stored consumer until it has printed count events, and returns their payloads.
func (n testNet) consumeEvents(name string, count int) (payloads []string) {
	n.t.Helper()
	for line := range strings.Lines(n.cli(name, "broadcast", "watch", "--consumer", "test", "--replay", "--count", fmt.Sprint(count))) {
		words := strings.Fields(line)
		payloads = append(payloads, words[len(words)-1])
	}
	return payloads
}

func TestAConversationReachesANodeThatWasDown(t *testing.T) {
	t.Parallel()
	n := up(t, 3)
	say := func(name, text string) { n.cli(name, "broadcast", "send", "chat", text, "--order", "causal") }
	say("n2", "hello")
	require.Equal(t, []string{"hello"}, n.consumeEvents("n3", 1))
	_, err := testnet.Kill(t.Context(), n.o, "n3")
	require.NoError(t, err)

	say("n2", "question")
	require.Equal(t, []string{"hello", "question"}, n.consumeEvents("n1", 2))
	say("n1", "answer")
	require.Equal(t, []string{"hello", "question", "answer"}, n.consumeEvents("n2", 3))
	say("n2", "thanks")

	_, err = testnet.Restart(t.Context(), n.o, "n3")
	require.NoError(t, err)
	require.Equal(t, []string{"question", "answer", "thanks"}, n.consumeEvents("n3", 3))
}

// The author and the subscriber never run at the same time while the event exists, so only the released node can pass it on.
func TestCompatReleasedNodePassesEventsOn(t *testing.T) {
	t.Parallel()
	current := currentBinary(t)
	n := upMixed(t, latestBinary(t), current, current)
	_, err := testnet.Kill(t.Context(), n.o, "n3")
	require.NoError(t, err)
	n.cli("n2", "broadcast", "send", "deploy", "v1")
	n.poll(n.within(soon), "the released node to store the event", func() (any, bool) {
		keys, err := n.client("n1").List(n.within(soon), api.ListOptions{Prefix: "~/.p2pnode/ev/"})
		return err, len(keys) == 1
	})
	_, err = testnet.Kill(t.Context(), n.o, "n2")
	require.NoError(t, err)
	_, err = testnet.Restart(t.Context(), n.o, "n3")
	require.NoError(t, err)
	require.Equal(t, []string{"v1"}, n.consumeEvents("n3", 1))
}
