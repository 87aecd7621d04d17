package live_test

import (
	"bytes"
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/broadcast"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer/layertest"
)

func start(t *testing.T, n *layertest.Node) *live.Broadcaster {
	return startWith(t, n, live.DefaultConfig())
}

func startWith(t *testing.T, n *layertest.Node, cfg live.Config) *live.Broadcaster {
	b, err := live.New(n.Replica, cfg)
	require.NoError(t, err)
	ctx := n.Context()
	go func() {
		if err := b.Run(ctx); err != nil {
			t.Error(err)
		}
	}()
	return b
}

func send(t *testing.T, b *live.Broadcaster, order broadcast.Order, payload []byte) live.ID {
	id, err := b.Send(t.Context(), "test", payload, live.SendOptions{Order: order})
	require.NoError(t, err)
	return id
}

// take returns the first n deliveries of a subscription.
func take(t *testing.T, b *live.Broadcaster, o live.SubscribeOptions, n int) (all []live.Delivery) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	for d, err := range b.Subscribe(ctx, o) {
		require.NoError(t, err)
		if all = append(all, d); len(all) == n {
			break
		}
	}
	return all
}

func TestAReplyFollowsItsCauseAndACursorResumesOnAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 2)
		a, b := start(t, c.Nodes[0]), start(t, c.Nodes[1])
		question := send(t, a, broadcast.Causal, []byte("question"))
		first := take(t, b, live.SubscribeOptions{Replay: true}, 1)[0]
		require.Equal(t, question, first.Event.ID)
		require.Equal(t, "question", string(first.Event.Payload))
		reply := send(t, b, broadcast.Causal, []byte("reply"))

		stored, err := json.Marshal(first.Cursor())
		require.NoError(t, err)
		var cursor live.Cursor
		require.NoError(t, json.Unmarshal(stored, &cursor))
		e := take(t, a, live.SubscribeOptions{After: &cursor}, 1)[0].Event
		require.Equal(t, reply, e.ID)
		require.Equal(t, []live.ID{question}, e.Causes)
		require.Empty(t, e.Missing)
	})
}

func TestAFullWindowDelaysTheSenderAndLeavesAnExactGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := layertest.New(t, 1).Nodes[0]
		b := start(t, n)
		present, err := b.Present(t.Context())
		require.NoError(t, err)
		began := time.Now()
		for range 20 {
			send(t, b, broadcast.FIFO, bytes.Repeat([]byte{1}, broadcast.MaxPayload))
		}
		require.GreaterOrEqual(t, time.Since(began), 4*time.Second)
		all := take(t, b, live.SubscribeOptions{After: &present}, 16)
		require.Equal(t, &live.Gap{Author: n.ID, From: 1, To: 5}, all[0].Gap)
		for i, d := range all[1:] {
			require.EqualValues(t, 6+i, d.Event.ID.Seq)
		}
	})
}

func TestSequenceNumbersContinueAcrossARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := layertest.New(t, 1).Nodes[0]
		before := send(t, start(t, n), broadcast.FIFO, nil)
		n.Restart(false)
		b := start(t, n)
		after := send(t, b, broadcast.FIFO, nil)
		require.EqualValues(t, 2, after.Seq)
		require.Greater(t, after.Generation, before.Generation)
		all := take(t, b, live.SubscribeOptions{Replay: true}, 2)
		require.Equal(t, []live.ID{before, after}, []live.ID{all[0].Event.ID, all[1].Event.ID})
	})
}
