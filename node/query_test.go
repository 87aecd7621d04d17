package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/query"
)

func TestEveryTargetOfAQueryHasAnAnswerOrAReason(t *testing.T) {
	t.Parallel()
	a := start(t, localConfig(t, "a"))
	cfg := localConfig(t, "b")
	cfg.Network.Bootstrap, cfg.Node.Tags = []string{a.address()}, map[string]string{"role": "db"}
	b := start(t, cfg)
	ask := func(name string, o query.Options) map[string]string {
		got := map[string]string{}
		for answer, err := range a.Queries().Query(deadline(t), name, []byte("x"), o) {
			require.NoError(t, err)
			got[answer.Name] = string(answer.Payload) + string(answer.Reason)
		}
		return got
	}
	db := query.Options{Tags: cfg.Node.Tags}
	for ask(query.Ping, db)["b"] != "pong" {
		require.NoError(t, t.Context().Err())
		require.Less(t, time.Since(a.Info().Started), time.Minute)
		time.Sleep(200 * time.Millisecond)
	}
	require.Equal(t, map[string]string{"b": "pong"}, ask(query.Ping, db))
	require.Equal(t, map[string]string{"a": "pong", "b": "pong"}, ask(query.Ping, query.Options{}))

	_, err := b.Queries().Respond("slow", func(_ context.Context, r query.Request) ([]byte, error) {
		time.Sleep(200 * time.Millisecond) // long enough to be acknowledged and collected
		return r.Payload, nil
	})
	require.NoError(t, err)
	require.Equal(t, map[string]string{"a": "no-responder", "b": "x"}, ask("slow", query.Options{}))

	_, err = b.Queries().Respond(query.Ping, nil)
	require.ErrorIs(t, err, query.ErrInvalid)

	// A release without queries neither serves nor announces the protocol.
	const id = "/p2pnode/test/query/1.0.0"
	b.host.RemoveStreamHandler(id)
	require.Eventually(t, func() bool {
		announced, err := a.host.Peerstore().SupportsProtocols(b.Info().ID, id)
		return err == nil && len(announced) == 0
	}, time.Minute, 10*time.Millisecond)
	require.Equal(t, map[string]string{"b": "unsupported"}, ask(query.Ping, db))
}
