package api_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/query"
)

func TestQueryRoute(t *testing.T) {
	t.Parallel()
	n, client, _ := realNode(t)
	_, err := n.Queries().Respond("echo", func(_ context.Context, r query.Request) ([]byte, error) { return r.Payload, nil })
	require.NoError(t, err)
	ask := func(name string, payload []byte, o QueryOptions) (all []QueryAnswer, _ error) {
		for a, err := range client.Query(t.Context(), name, payload, o) {
			if err != nil {
				return all, err
			}
			all = append(all, a)
		}
		return all, nil
	}
	self := n.Info().ID.String()
	for _, payload := range [][]byte{{}, []byte("text"), make([]byte, query.MaxPayload)} {
		got, err := ask("echo", payload, QueryOptions{Peers: []string{self}, Tags: map[string]string{"work": "true"}, Timeout: time.Minute})
		require.NoError(t, err)
		require.Len(t, got, 1)
		require.Equal(t, QueryAnswer{From: self, Name: n.Info().Name, Payload: payload, Text: printed(payload), Seconds: got[0].Seconds}, got[0])
	}
	got, err := ask("echo", nil, QueryOptions{Tags: map[string]string{"work": "true,false"}})
	require.NoError(t, err)
	require.Empty(t, got)

	_, err = ask("echo", nil, QueryOptions{Timeout: time.Hour})
	require.Equal(t, node.CodeValidation, codeOf(t, err))
	_, err = ask("echo", nil, QueryOptions{Peers: []string{"nobody"}})
	require.Equal(t, node.CodeUnknownMember, codeOf(t, err))

	// The server does not rely on the checks of the client.
	for path, want := range map[string]string{"Echo": node.CodeValidation, "echo?tag==a": node.CodeValidation, "echo?timeout=0s": node.CodeValidation, "echo": node.CodeValueTooLarge} {
		var body []byte
		if want == node.CodeValueTooLarge {
			body = make([]byte, query.MaxPayload+1)
		}
		answer := rawOn(t, "unix", strings.TrimPrefix(client.Addr(), "unix:"), http.MethodPost, "/v1/queries/"+path, string(body))
		require.Equal(t, want, answer.problem(t).Code, path)
	}
	require.EqualValues(t, 3, n.Queries().Counters().Served[""], "a refused query has no effect")
}
