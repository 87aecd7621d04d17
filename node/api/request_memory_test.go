package api_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
)

// bodyLimit is a third of the budget of smallServer.
const bodyLimit = 4 << 20

// smallServer returns a function that posts a body to a node with little memory. length is -1 if it is unknown.
func smallServer(t *testing.T) func(path string, body io.Reader, length int) *httptest.ResponseRecorder {
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir, cfg.Network.Listen, cfg.State.MaxMemory = t.TempDir(), []string{"/ip4/127.0.0.1/tcp/0"}, 3*bodyLimit>>20
	n, _, start := serveReal(t, cfg)
	start()
	<-n.Ready()
	s, err := New(n, tokenConfig(t))
	require.NoError(t, err)
	return func(path string, body io.Reader, length int) *httptest.ResponseRecorder {
		r, w := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://localhost"+path, body), httptest.NewRecorder()
		r.ContentLength = int64(length)
		r.Header.Set("Authorization", "Bearer admin-secret")
		handlerOf(s).ServeHTTP(w, r)
		return w
	}
}

func txnOfSize(size int) string {
	return `{"set":[` + repeated(`{"key":"k/#","value":"`+strings.Repeat("x", 60_000)+`"}`, size) + "]}"
}

func TestBodyBeyondAThirdOfTheBudgetIsRefused(t *testing.T) {
	t.Parallel()
	post, body := smallServer(t), txnOfSize(bodyLimit+1)
	for _, path := range []string{txnPath, "/v1/jobs"} {
		for _, w := range []*httptest.ResponseRecorder{
			post(path, strings.NewReader(body), -1),
			post(path, strings.NewReader("the length alone decides"), len(body)),
		} {
			require.Equal(t, http.StatusRequestEntityTooLarge, w.Code, path)
			require.Contains(t, w.Body.String(), "state.max_memory", path)
		}
	}
}

// countedBody is counted in reading while the server is between its first MiB and its end.
type countedBody struct {
	*strings.Reader
	reading, most *atomic.Int32
	counted       bool
}

func (b *countedBody) Read(p []byte) (int, error) {
	isLarge := b.Size()-int64(b.Len()) > 1<<20
	switch {
	case !b.counted && isLarge && b.Len() > 0:
		b.counted = true
		if n := b.reading.Add(1); n > 1 {
			b.most.Store(n)
		}
	case b.counted && b.Len() == 0:
		b.counted = false
		b.reading.Add(-1)
	}
	return b.Reader.Read(p)
}

func TestLargeBodiesTakeTurns(t *testing.T) {
	t.Parallel()
	post, body := smallServer(t), txnOfSize(bodyLimit*3/4)
	var reading, together atomic.Int32
	var all sync.WaitGroup
	for i := range 6 {
		all.Go(func() {
			in := struct{ io.Reader }{&countedBody{Reader: strings.NewReader(body), reading: &reading, most: &together}}
			w := post(txnPath+"?dry_run=true", in, []int{-1, len(body)}[i%2])
			assert.Equal(t, http.StatusOK, w.Code, fmt.Sprintf("%.200s", w.Body))
		})
	}
	all.Wait()
	require.Zero(t, together.Load())
}

func TestSmallBodyDoesNotWaitForALargeOne(t *testing.T) {
	t.Parallel()
	post := smallServer(t)
	in, out := io.Pipe()
	var large sync.WaitGroup
	large.Go(func() { post(txnPath, in, -1) })
	_, err := io.WriteString(out, txnOfSize(bodyLimit / 2)[:1<<20])
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, post(txnPath, strings.NewReader(txnOfSize(1)), -1).Code)
	require.NoError(t, out.Close())
	large.Wait()
}
