package api_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/testkit/sockettest"
)

// wrapper overrides two methods of a Node, as an embedding program might.
type wrapper struct{ Node }

func (w wrapper) Info() node.Info {
	info := w.Node.Info()
	info.Name = "wrapped"
	return info
}

func (wrapper) Forget(context.Context, peer.ID) (bool, error) {
	return false, node.NewError(node.CodeValidation, errors.ErrUnsupported, "refused by the wrapper", "")
}

// serveNode serves n until the test ends. The function that it returns makes a request. It does not read an event stream.
func serveNode(t *testing.T, n Node) func(method, path, body string) answer {
	socket := filepath.Join(sockettest.Dir(t), "api.sock")
	server, err := New(n, config(t, "unix:"+socket))
	require.NoError(t, err)
	checkResponses(t, server)
	require.NoError(t, server.Listen())
	done := make(chan error, 1)
	go func() { done <- server.Serve(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-done) })
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	return func(method, path, body string) answer {
		request, err := http.NewRequestWithContext(t.Context(), method, "http://localhost"+path, strings.NewReader(body))
		require.NoError(t, err)
		response, err := transport.RoundTrip(request)
		require.NoError(t, err)
		defer response.Body.Close()
		var text []byte
		if !strings.HasPrefix(response.Header.Get("Content-Type"), eventStream) {
			text, err = io.ReadAll(response.Body)
			require.NoError(t, err)
		}
		return answer{response.StatusCode, response.Header, string(text)}
	}
}

func TestWrappedNodeGetsEveryRoute(t *testing.T) {
	t.Parallel()
	n, _, _ := realNode(t)
	direct, wrapped := serveNode(t, Of(n)), serveNode(t, wrapper{wrapper{Of(n)}})
	for _, write := range [][3]string{
		{"PUT", "/v1/state/x", "value"},
		{"PUT", "/v1/rings/x/self", "{}"},
		{"PUT", "/v1/aggregates/x", `{"value":1}`},
		{"PUT", "/v1/node/services/x", `{"port":1}`},
		{"POST", "/v1/broadcast/x", "payload"},
		{"DELETE", "/v1/state?prefix=other/", ""},
		{"POST", "/v1/import?adopt=true", direct("GET", "/v1/export", "").body},
	} {
		a := wrapped(write[0], write[1], write[2])
		assert.Less(t, a.status, 300, "%s: %s", write[1], a.body)
	}
	parameter := regexp.MustCompile(`\{\w+\}`)
	for path, item := range objectAt(apiContract().root, "paths") {
		if objectAt(item, "get") != nil && path != "/v1/sim" { // a simulation is slow, and does not use the node
			path = parameter.ReplaceAllString(path, "x")
			a := wrapped("GET", path, "")
			assert.Equal(t, direct("GET", path, "").status, a.status, "%s: %s", path, a.body)
		}
	}

	stranger := testPeer(7).String()
	retire := `{"peer":"` + stranger + `","retire":true}`
	assert.Equal(t, direct("POST", "/v1/access/remove", retire).problem(t).Detail, wrapped("POST", "/v1/access/remove", retire).problem(t).Detail)
	assert.Contains(t, wrapped("GET", "/v1/node", "").body, `"name":"wrapped"`)
	assert.Contains(t, wrapped("POST", "/v1/access", `{"do":"forget","peer":"`+stranger+`"}`).body, "refused by the wrapper")
}

func TestIndependentNodeExplainsMissingRoutes(t *testing.T) {
	t.Parallel()
	e := serve(t, newFakeNode()).raw("GET", "/v1/rings", "").problem(t)
	require.Equal(t, node.CodeNotFound, e.Code)
	require.Contains(t, e.Hint, "api.Of")
}
