package api_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/p2pnode/p2pnode/gossipstate/callback"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
	"github.com/p2pnode/p2pnode/testnet/testkit/sockettest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(patient{m}) }

// patient provides idleNode. After the tests, it waits up to a minute for goroutines to exit, because goleak waits less than half a
// second.
type patient struct{ *testing.M }

func (p patient) Run() int {
	var err error
	if idleNode, err = node.New(labConfig("idle"), node.Options{Version: "0.1.0"}); err != nil {
		panic(err)
	}
	code := p.M.Run()
	if err := idleNode.Close(); err != nil {
		panic(err)
	}
	for began := time.Now(); code == 0 && goleak.Find() != nil && time.Since(began) < time.Minute; {
	}
	return code
}

// served is a server on a Unix socket, with its node and a client.
type served struct {
	t      *testing.T
	node   *node.Node
	server *Server
	client *Client
	socket string
	stops  chan struct{} // signalled on each call of Config.Stop
	cancel context.CancelFunc
	done   chan error // receives the result of Serve
}

// config returns a Config that listens on addr, with one token per scope: "read-secret" and so on.
func config(t testing.TB, addr string) Config {
	t.Helper()
	log := unqueued(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug}))
	return Config{Listen: addr, TokenFile: tokenFile(t), Stop: func() {}, Logger: log}
}

// serve starts a server for n and stops it when the test ends.
func serve(t *testing.T, n *node.Node, allowHosts ...string) *served {
	t.Helper()
	s := &served{
		t: t, node: n, socket: filepath.Join(sockettest.Dir(t), "api.sock"),
		stops: make(chan struct{}, 1), done: make(chan error, 1),
	}
	cfg := config(t, "unix:"+s.socket)
	cfg.Stop = func() { s.stops <- struct{}{} }
	cfg.AllowHosts = allowHosts
	var err error
	s.server, err = New(n, cfg)
	require.NoError(t, err)
	checkResponses(t, s.server)
	require.NoError(t, s.server.Listen())
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	go func() { s.done <- s.server.Serve(ctx) }()
	s.client, err = NewClient(s.server.Addr())
	require.NoError(t, err)
	t.Cleanup(func() {
		s.client.Close()
		cancel()
		require.NoError(t, <-s.done)
	})
	return s
}

// replace makes h answer the GET requests for path. The pattern has a host, and so takes precedence over the server's own.
func replace(s *Server, path string, h func(huma.Context)) {
	whitebox.ServerOf(s).Routes.HandleFunc("GET localhost"+path, func(w http.ResponseWriter, r *http.Request) {
		h(humago.NewContext(&huma.Operation{}, r, w))
	})
}

// sending returns a source that yields items, and then ends with failure or, if that is nil, stays open.
func sending[T any](failure error, items ...T) whitebox.Source[T] {
	return func(ctx context.Context) iter.Seq2[T, error] {
		return func(yield func(T, error) bool) {
			for _, item := range items {
				if !yield(item, nil) {
					return
				}
			}
			if failure != nil {
				yield(*new(T), failure)
				return
			}
			<-ctx.Done()
		}
	}
}

// onWire encodes v as the response of route, and checks it against the OpenAPI document. It returns what a client decodes, and the
// text.
func onWire[T any](t *testing.T, route string, v any) (decoded T, text string) {
	t.Helper()
	var b bytes.Buffer
	require.NoError(t, whitebox.Encode(&b, v))
	require.NoError(t, apiContract().check(route, http.StatusOK, "application/json", b.Bytes()))
	require.NoError(t, whitebox.Decode(b.Bytes(), &decoded))
	return decoded, b.String()
}

// internals returns the internals of a server for n that does not listen.
func internals(t *testing.T, n *node.Node) whitebox.Server {
	t.Helper()
	s, err := New(n, config(t, "unix:none"))
	require.NoError(t, err)
	return whitebox.ServerOf(s)
}

// answer is the response to a raw request.
type answer struct {
	status int
	header http.Header
	body   string
}

// problem decodes a problem document, and checks the fields that every such document must have.
func (a answer) problem(t *testing.T) Error {
	t.Helper()
	require.Equal(t, "application/problem+json", a.header.Get("Content-Type"), a.body)
	var e Error
	decoder := json.NewDecoder(strings.NewReader(a.body))
	decoder.DisallowUnknownFields()
	require.NoError(t, decoder.Decode(&e), a.body)
	require.Equal(t, a.status, e.Status)
	require.Equal(t, "urn:p2pnode:error:"+e.Code, e.Type)
	require.NotEmpty(t, e.Title)
	require.NotEmpty(t, e.Detail)
	require.NotEmpty(t, e.Instance)
	require.Equal(t, a.header.Get("X-Request-Id"), e.RequestID)
	return e
}

// raw sends one request without using Client. header holds name-value pairs.
func (s *served) raw(method, path, body string, header ...string) answer {
	s.t.Helper()
	return rawOn(s.t, "unix", s.socket, method, path, body, header...)
}

func rawOn(t *testing.T, network, address, method, path, body string, header ...string) answer {
	t.Helper()
	transport := &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, network, address)
		},
		DisableKeepAlives: true,
	}
	req, err := http.NewRequestWithContext(t.Context(), method, "http://localhost"+path, bytes.NewReader([]byte(body)))
	require.NoError(t, err)
	for i := 0; i < len(header); i += 2 {
		if header[i] == "Host" {
			req.Host = header[i+1]
			continue
		}
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := transport.RoundTrip(req) // does not follow redirects
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return answer{resp.StatusCode, resp.Header, string(text)}
}

// object decodes a JSON object into a map, keeping numbers as json.Number.
func object(t testing.TB, text string) map[string]any {
	t.Helper()
	var m map[string]any
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	require.NoError(t, decoder.Decode(&m), text)
	return m
}

// codeOf returns the code of err, which must be an *Error.
func codeOf(t *testing.T, err error) string {
	t.Helper()
	var e *Error
	require.ErrorAs(t, err, &e)
	return e.Code
}

// jsonNumber returns a number in the form that object decodes it to.
func jsonNumber(text string) json.Number { return json.Number(text) }

// The tests assert these names and limits of the server.
const (
	eventStream = "text/event-stream"
	ndjson      = "application/x-ndjson"
	rawPolicy   = "sandbox; default-src 'none'"
	tokensPath  = "/v1/tokens"
	txnPath     = "/v1/txn"
	debugPath   = "/v1/debug"

	listPage        = 1000
	pageBytes       = 1 << 20
	maxEcho         = 64
	maxPhi          = 1e6
	maxProbes       = 64
	maxStrangers    = 256
	maxScrapes      = 4
	maxSubmissions  = 256
	maxForeignLines = 1000
	maxProofSteps   = 256

	headerTimeout    = 5 * time.Second
	scrapeTimeout    = 10 * time.Second
	tokenFileRefresh = 5 * time.Second
	jobInterval      = 500 * time.Millisecond
)

// scopes are the scopes of tokens, lowest first.
var scopes = []string{"read", "write", "admin"}

func handlerOf(s *Server) http.Handler { return *whitebox.ServerOf(s).Handler }

func probeAddrOf(s *Server) net.Addr { return (*whitebox.ServerOf(s).ProbeListener).Addr() }

func addrOf(s *Server) net.Addr { return (*whitebox.ServerOf(s).Listener).Addr() }

// rawStream yields the events of a stream after *lastID, and stores each new ID there.
func rawStream(ctx context.Context, c *Client, path string, lastID *string) iter.Seq2[apiclient.Event, error] {
	return whitebox.ConnOf(c).Stream(ctx, http.MethodGet, path, nil, nil, lastID)
}

// scriptedStreams returns a reconnecting client of a server that answers its nth stream with streams[n], and then ends it.
func scriptedStreams(t *testing.T, streams ...string) *Client {
	var connections atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz" {
			fmt.Fprint(w, `{"checks":[]}`)
			return
		}
		fmt.Fprint(w, streams[min(int(connections.Add(1)), len(streams))-1])
	}))
	t.Cleanup(server.Close)
	c, err := NewClient("tcp://" + server.Listener.Addr().String())
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c.WithReconnect(ReconnectOptions{})
}

// sse returns the text of a server-sent event.
func sse(t *testing.T, name string, data any) string {
	encoded, err := json.Marshal(data)
	require.NoError(t, err)
	return fmt.Sprintf("event: %s\ndata: %s\n\n", name, encoded)
}

// firstItems returns the first n items of seq.
func firstItems[T any](t *testing.T, n int, seq iter.Seq2[T, error]) (items []T) {
	for item, err := range seq {
		require.NoError(t, err)
		if items = append(items, item); len(items) == n {
			break
		}
	}
	return items
}

// unqueued returns a logger that has written each line when it returns.
func unqueued(h slog.Handler) *slog.Logger { return new(callback.Queue).Logger(h) }
