package live_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/broadcast"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer/layertest"
)

// drain returns the payloads and gaps that follow a cursor within 10 s, and the cursor after acknowledging them.
func drain(t *testing.T, b *live.Broadcaster, after live.Cursor) (got []string, next live.Cursor) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	var ids []live.ID
	for d, err := range b.Subscribe(ctx, live.SubscribeOptions{After: &after}) {
		switch {
		case err != nil:
			require.ErrorIs(t, err, context.DeadlineExceeded)
		case d.Gap != nil:
			got, ids = append(got, fmt.Sprintf("gap %d-%d", d.Gap.From, d.Gap.To)), append(ids, d.At)
		default:
			got, ids = append(got, string(d.Event.Payload)), append(ids, d.At)
		}
	}
	next, err := b.Advance(t.Context(), after, ids...)
	require.NoError(t, err)
	return got, next
}

func sendTexts(t *testing.T, b *live.Broadcaster, texts ...string) {
	for _, text := range texts {
		send(t, b, broadcast.FIFO, []byte(text))
	}
	time.Sleep(3 * time.Second) // the events reach the disks of the peers
}

// retire stops n, and has another node forget it.
func retire(t *testing.T, n, by *layertest.Node) {
	require.NoError(t, n.Leave(t.Context()))
	n.Stop()
	_, err := by.Forget(t.Context(), n.ID)
	require.NoError(t, err)
	time.Sleep(3 * time.Second)
}

func TestAWipedSenderKeepsTheEventsThatItRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 2)
		sender, holder := c.Nodes[0], c.Nodes[1]
		sendTexts(t, start(t, sender), "e1", "e2")
		holder.Stop()
		sender.Restart(true)
		b := start(t, sender)
		sendTexts(t, b, "e3")
		got, ahead := drain(t, b, live.Cursor{})
		require.Equal(t, []string{"e3"}, got)

		holder.Restart(false)
		time.Sleep(10 * time.Second)
		sendTexts(t, b, "e4")
		got, _ = drain(t, start(t, holder), live.Cursor{})
		require.Equal(t, []string{"e1", "e2", "gap 0-0", "e3", "gap 0-0", "e4"}, got)
		got, ahead = drain(t, b, ahead)
		require.Equal(t, []string{"gap 0-0", "e4"}, got, "a cursor that had passed e1 and e2")

		sender.Restart(false)
		b = start(t, sender)
		sendTexts(t, b, "e5")
		got, _ = drain(t, b, ahead)
		require.Equal(t, []string{"e5"}, got)
	})
}

func TestAForgottenSenderLeavesOneGapAcrossARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 2)
		sender, reader := c.Nodes[0], c.Nodes[1]
		cfg := live.Config{Retention: time.Hour, TraceFile: filepath.Join(t.TempDir(), "traces")}
		require.NoError(t, os.WriteFile(cfg.TraceFile, []byte("a damaged file is replaced"), 0o600))
		a, b := start(t, sender), startWith(t, reader, cfg)
		sendTexts(t, a, "e1")
		_, cursor := drain(t, b, live.Cursor{})
		sendTexts(t, a, "e2", "e3")
		retire(t, sender, reader)

		reader.Restart(false)
		b = startWith(t, reader, cfg)
		got, cursor := drain(t, b, cursor)
		require.Equal(t, []string{"gap 2-3"}, got)
		got, _ = drain(t, b, cursor)
		require.Empty(t, got)
		oldest, err := b.Oldest(t.Context())
		require.NoError(t, err)
		require.True(t, oldest.Equal(cursor), "a new subscriber starts after the gap")
	})
}

func TestANodeThatNeverSawASenderLearnsOfItsDeparture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 2)
		cfg := live.Config{Retention: time.Hour, Trusted: true}
		startWith(t, c.Nodes[1], cfg)
		sendTexts(t, start(t, c.Nodes[0]), "e1", "e2")
		for i := range 2 { // the sender departs, and then the node that reported it
			retire(t, c.Nodes[i], c.Nodes[i+1])
			got, _ := drain(t, startWith(t, c.Add(), cfg), live.Cursor{})
			require.Equal(t, []string{"gap 1-2"}, got)
		}
		got, _ := drain(t, start(t, c.Add()), live.Cursor{})
		require.Empty(t, got, "reports do not count in an open network")
	})
}

func TestStoredTracesDoNotSkipEventsThatAreStillToArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 2)
		a := start(t, c.Nodes[0])
		sendTexts(t, a, "e1")
		c.Partition(c.Nodes[0])
		cfg := live.Config{Retention: time.Hour, TraceFile: filepath.Join(t.TempDir(), "traces")}
		last := send(t, a, broadcast.FIFO, []byte("e2"))
		require.NoError(t, os.WriteFile(cfg.TraceFile, fmt.Appendf(nil, `[{"last":%q}]`, last), 0o600))
		b := startWith(t, c.Nodes[1], cfg)
		time.Sleep(time.Minute)
		got, cursor := drain(t, b, live.Cursor{})
		require.Equal(t, []string{"e1"}, got)
		c.Heal()
		got, _ = drain(t, b, cursor)
		require.Equal(t, []string{"e2"}, got)
	})
}
