package api_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/broadcast"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
)

// deliveries returns the first n deliveries of a subscription, and calls subscribed when it has started.
func deliveries(t *testing.T, c *Client, o SubscribeOptions, n int, subscribed func()) (all []Delivery) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for d, err := range c.WatchBroadcast(ctx, o) {
		require.NoError(t, err)
		if d.Type == EventSubscribed {
			subscribed()
		} else if all = append(all, d); len(all) == n {
			break
		}
	}
	require.Len(t, all, n)
	return all
}

func TestBroadcastRoutes(t *testing.T) {
	t.Parallel()
	n, client, _ := realNode(t)
	ctx := t.Context()
	send := func(name, payload string) BroadcastSent {
		sent, err := client.Broadcast(ctx, name, []byte(payload), BroadcastOptions{Order: "causal"})
		require.NoError(t, err)
		return sent
	}
	largest := strings.Repeat("x", broadcast.MaxPayload)
	send("a", largest)
	var sent BroadcastSent
	e := deliveries(t, client, SubscribeOptions{Name: "a"}, 1, func() { send("b", ""); sent = send("a", "new") })[0].Event
	require.Equal(t, &BroadcastEvent{
		ID: sent.ID, Author: n.Info().ID.String(), Seq: 3, Name: "a", Order: "causal", Time: e.Time, Payload: []byte("new"), Text: new("new"),
	}, e)
	all := deliveries(t, client, SubscribeOptions{Replay: true}, 3, func() {})
	require.Equal(t, largest, string(all[0].Event.Payload))
	require.Equal(t, []byte{}, all[1].Event.Payload)

	_, err := client.Broadcast(ctx, "a", []byte(largest+"x"), BroadcastOptions{})
	require.Equal(t, node.CodeValueTooLarge, codeOf(t, err))
	_, err = client.Broadcast(ctx, "../stop", nil, BroadcastOptions{})
	require.Equal(t, node.CodeValidation, codeOf(t, err))
	_, err = client.Broadcast(ctx, "a", nil, BroadcastOptions{Order: "random"})
	require.Equal(t, node.CodeValidation, codeOf(t, err))
	_, err = client.Broadcast(ctx, "a", nil, BroadcastOptions{Wait: "1", WaitTimeout: time.Millisecond})
	require.Equal(t, node.CodeNotSeen, codeOf(t, err))
	require.ErrorContains(t, err, "a was sent as event 4", "the refused requests had no effect")

	for o, code := range map[SubscribeOptions]string{
		{Name: "A"}: node.CodeValidation, {Consumer: "../state.db"}: node.CodeValidation, {Consumer: "c", Replay: true}: node.CodeValidation,
		{Consumer: "none"}: node.CodeNotFound,
	} {
		for _, err := range client.WatchBroadcast(ctx, o) {
			require.Equal(t, code, codeOf(t, err), "%+v", o)
		}
	}
	metrics, err := client.Metrics(ctx)
	require.NoError(t, err)
	require.Contains(t, string(metrics), "p2pnode_broadcast_sent_total 4\n")
}

func TestAConsumerGetsWhatItHasNotAcknowledged(t *testing.T) {
	t.Parallel()
	_, client, cfg := realNode(t)
	ctx := t.Context()
	_, err := client.CreateConsumer(ctx, "c", false)
	require.NoError(t, err)
	for _, name := range []string{"a", "b", "a"} {
		_, err := client.Broadcast(ctx, name, nil, BroadcastOptions{})
		require.NoError(t, err)
	}
	o := SubscribeOptions{Name: "a", Consumer: "c"}
	all := deliveries(t, client, o, 3, func() {})
	require.Equal(t, EventSkipped, all[1].Type)
	require.Equal(t, all, deliveries(t, client, o, 3, func() {}))

	for _, id := range []string{all[1].ID, all[0].ID} { // an older ID does not move it back
		c, err := client.Ack(ctx, "c", id)
		require.NoError(t, err)
		require.Equal(t, Consumer{"c", 1}, c)
	}
	for _, id := range []string{"3", all[2].ID + "0"} {
		_, err = client.Ack(ctx, "c", all[2].ID, id)
		require.Equal(t, node.CodeValidation, codeOf(t, err))
	}
	_, err = client.CreateConsumer(ctx, "c", true)
	require.NoError(t, err)
	require.Equal(t, all[2:], deliveries(t, client, o, 1, func() {}))

	dir := filepath.Join(cfg.DataDir, "consumers", "main")
	for i := range 63 {
		require.NoError(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), []byte("damaged"), 0o600))
	}
	_, err = client.CreateConsumer(ctx, "more", false)
	require.Equal(t, "too-many-consumers", codeOf(t, err))
	_, err = client.Ack(ctx, "0", all[0].ID)
	require.ErrorContains(t, err, "the file of consumer 0 is damaged")
	require.NoError(t, client.DeleteConsumer(ctx, "0"))
	require.Equal(t, node.CodeNotFound, codeOf(t, client.DeleteConsumer(ctx, "0")))
	c, err := client.CreateConsumer(ctx, "more", true)
	require.NoError(t, err)
	require.Equal(t, 3, c.Pending)
}
