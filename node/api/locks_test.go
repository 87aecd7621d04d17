package api_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/consensus"
)

// onlyVoter returns the client of a node that leads a group of one.
func onlyVoter(t *testing.T) (*node.Node, *Client) {
	t.Helper()
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir, cfg.Network.Listen = t.TempDir(), []string{"/ip4/127.0.0.1/tcp/0"}
	key, err := node.MakeIdentity(cfg.IdentityPath())
	require.NoError(t, err)
	id, err := peer.IDFromPrivateKey(key)
	require.NoError(t, err)
	cfg.Consensus.Voters = []string{id.String()}
	n, client, start := serveReal(t, cfg)
	start()
	require.Eventually(t, func() bool {
		_, err := n.Consensus().Head(t.Context())
		return err == nil
	}, 2*time.Minute, 10*time.Millisecond)
	return n, client
}

func TestLockRoutes(t *testing.T) {
	t.Parallel()
	n, client := onlyVoter(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	code := func(_ any, err error) string { return codeOf(t, err) }
	open := func() Uint64 {
		s, err := client.OpenSession(ctx, time.Minute)
		require.NoError(t, err)
		return s.ID
	}
	a, b := open(), open()
	first, err := client.AcquireLock(ctx, a, "job", consensus.AcquireOptions{Value: []byte("v")})
	require.NoError(t, err)
	want := Lock{Name: "job", Held: true, Holder: n.Info().ID.String(), Token: first.Lock.Token, Value: []byte("v"), Text: new("v"), Since: first.Lock.Since, TTLSeconds: 60}
	require.Equal(t, Claim{true, want}, first)
	for l, err := range client.WatchLocks(ctx, "") {
		require.NoError(t, err)
		require.Equal(t, want, l)
		break
	}
	require.Equal(t, node.CodeLockHeld, code(client.AcquireLock(ctx, b, "job", consensus.AcquireOptions{Try: true})))
	queued, err := client.AcquireLock(ctx, b, "job", consensus.AcquireOptions{Wait: time.Millisecond})
	require.NoError(t, err)
	require.False(t, queued.Granted)

	require.NoError(t, client.ReleaseLock(ctx, a, "job"))
	renewed, err := client.RenewSession(ctx, b)
	require.NoError(t, err)
	require.Len(t, renewed.Locks, 1)
	require.Equal(t, node.CodeNotHolder, code(client.BreakLock(ctx, "job", want.Token)))
	broken, err := client.BreakLock(ctx, "job", renewed.Locks[0].Token)
	require.NoError(t, err)
	require.True(t, broken.Broken)
	require.Equal(t, node.CodeNoSession, code(client.RenewSession(ctx, b)))
	require.NoError(t, client.CloseSession(ctx, b))
	held, err := client.Locks(ctx, true)
	require.NoError(t, err)
	require.Empty(t, held)

	require.Equal(t, node.CodeValidation, code(client.OpenSession(ctx, time.Second)))
	require.Equal(t, node.CodeValidation, code(client.AcquireLock(ctx, a, "job", consensus.AcquireOptions{Value: make([]byte, 129)})))
	require.Equal(t, node.CodeValidation, code(client.AcquireLock(ctx, a, "job", consensus.AcquireOptions{Wait: time.Minute})))
	require.Equal(t, node.CodeValidation, code(client.Campaign(ctx, "../stop", consensus.CampaignOptions{})))
}

func TestTotalOrderRoutes(t *testing.T) {
	t.Parallel()
	_, client := onlyVoter(t)
	ctx, log := t.Context(), client.WithTotalOrder()
	code := func(_ any, err error) string { return codeOf(t, err) }
	send := func(name, id string) BroadcastSent {
		sent, err := client.Broadcast(ctx, name, []byte(id), BroadcastOptions{Order: OrderTotal, ID: id})
		require.NoError(t, err)
		return sent
	}
	first := send("a", "1")
	require.Equal(t, BroadcastSent{ID: first.ID, Seq: 1, Name: "a", Order: OrderTotal, Size: 1, Duplicate: true}, send("a", "1"))
	_, err := log.CreateConsumer(ctx, "books", false)
	require.NoError(t, err)
	live := deliveries(t, log, SubscribeOptions{Name: "a"}, 1, func() { send("b", "2"); send("a", "3") })[0]
	require.EqualValues(t, 3, live.Event.Seq)
	require.Equal(t, first.ID, deliveries(t, log, SubscribeOptions{Replay: true}, 1, func() {})[0].ID)
	require.Equal(t, "b", deliveries(t, log, SubscribeOptions{After: first.ID}, 1, func() {})[0].Event.Name)

	skipped := deliveries(t, log, SubscribeOptions{Name: "a", Consumer: "books"}, 1, func() {})[0]
	require.Equal(t, EventSkipped, skipped.Type)
	consumer, err := log.Ack(ctx, "books", skipped.ID, first.ID)
	require.NoError(t, err)
	require.Equal(t, Consumer{"books", 1}, consumer)
	require.Equal(t, live, deliveries(t, log, SubscribeOptions{Consumer: "books"}, 1, func() {})[0])
	require.Equal(t, node.CodeValidation, code(log.Ack(ctx, "books", live.ID+"0")), "beyond the end")
	require.Equal(t, node.CodeValidation, code(log.Ack(ctx, "books", strings.Repeat("0", 32)+":1")), "another group")
	require.Equal(t, node.CodeNotFound, code(nil, client.DeleteConsumer(ctx, "books")), "the topic's consumers are separate")
	require.NoError(t, log.DeleteConsumer(ctx, "books"))

	require.Equal(t, node.CodeNotHolder, code(client.Broadcast(ctx, "a", nil, BroadcastOptions{Order: OrderTotal, Fence: "job:1"})))
	for _, o := range []BroadcastOptions{{ID: "1"}, {Order: OrderTotal, Fence: "job"}, {Order: OrderTotal, Wait: "all"}, {Order: OrderTotal, ID: strings.Repeat("x", 129)}} {
		require.Equal(t, node.CodeValidation, code(client.Broadcast(ctx, "a", nil, o)), "%+v", o)
	}
}

func TestLocksAndTotalOrderNeedVoters(t *testing.T) {
	t.Parallel()
	_, client, _ := realNode(t)
	ctx, log := t.Context(), client.WithTotalOrder()
	code := func(_ any, err error) string { return codeOf(t, err) }
	require.Equal(t, node.CodeNoVoters, code(client.Campaign(ctx, "job", consensus.CampaignOptions{})))
	require.Equal(t, node.CodeNoVoters, code(client.Locks(ctx, false)))
	require.Equal(t, node.CodeNoVoters, code(client.Broadcast(ctx, "a", nil, BroadcastOptions{Order: OrderTotal})))
	require.Equal(t, node.CodeNoVoters, code(log.CreateConsumer(ctx, "books", true)))
	for d, err := range log.WatchBroadcast(ctx, SubscribeOptions{Replay: true}) {
		require.Equal(t, node.CodeNoVoters, code(d, err))
	}
	for l, err := range client.WatchLocks(ctx, "job") {
		require.Equal(t, node.CodeNoVoters, code(l, err))
	}
}
