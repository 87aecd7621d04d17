package testnet

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

// The sender loses its store, and sends again before it meets the node that holds its first event.
func TestCompatEventOfAWipedSenderArrivesOrLeavesAGap(t *testing.T) {
	t.Parallel()
	released, current := testbin.Release(t, "0.2"), currentBinary(t)
	for name, tc := range map[string]struct {
		sender, reader string
		want           []string
	}{
		"reader of 0.2": {current, released, []string{"first", "gap", "second"}},
		"sender of 0.2": {released, current, []string{"gap", "second"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := upMixed(t, tc.sender, tc.reader)
			_, err := n.client("n2").CreateConsumer(n.within(soon), "app", false)
			require.NoError(t, err)
			n.cli("n1", "broadcast", "send", "deploy", "first", "--wait", "all")
			n.terminate("n2")
			n.kill("n1")
			require.NoError(t, os.Remove(n.storeOf("n1")))
			if tc.sender == released {
				time.Sleep(time.Second) // without a store, that release orders two generations only by the clock's seconds
			}
			_, err = Restart(t.Context(), n.using(tc.sender).o, "n1")
			require.NoError(t, err)
			n.cli("n1", "broadcast", "send", "deploy", "second")
			_, err = Restart(t.Context(), n.using(tc.reader).o, "n2")
			require.NoError(t, err)
			n.agree(n.within(soon))

			var got []string
			for d, err := range n.client("n2").WatchBroadcast(n.within(soon), api.SubscribeOptions{Consumer: "app"}) {
				require.NoError(t, err)
				if d.Gap != nil {
					got = append(got, "gap")
				} else if d.Event != nil {
					got = append(got, string(d.Event.Payload))
				}
				if slices.Contains(got, "second") {
					break
				}
			}
			require.Equal(t, tc.want, got)
		})
	}
}
