package api_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/danielgtaylor/huma/v2"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
	"github.com/p2pnode/p2pnode/node/internal/locate"
	"github.com/p2pnode/p2pnode/testnet/testkit/sockettest"
)

func TestValidateReportsEveryInvalidConfigField(t *testing.T) {
	t.Parallel()
	err := (&Config{}).Validate()
	for _, field := range []string{"Listen", "Stop", "Logger"} {
		require.ErrorContains(t, err, field)
	}
	for addr, reason := range map[string]string{
		"":                       "must start with unix:",
		"unix:":                  "no path",
		"/run/api.sock":          "must start with unix:",
		"tcp://127.0.0.1":        "HOST:PORT",
		"tcp://:4748":            "HOST:PORT",
		"tcp://0.0.0.0:4748":     "not be encrypted",
		"tcp://192.0.2.1:4748":   "not be encrypted",
		"tcp://[::]:4748":        "not be encrypted",
		"tcp://example.org:4748": "not be encrypted",
		"https://0.0.0.0:4748":   "requires a certificate",
		"unix:/" + strings.Repeat("d", locate.MaxSocketPath): fmt.Sprint(locate.MaxSocketPath, "-byte limit"),
	} {
		cfg := config(t, addr)
		_, err := New(idleNode, cfg)
		var wrong *ListenError
		require.ErrorAs(t, err, &wrong, addr)
		require.ErrorContains(t, err, reason)
		require.NotEmpty(t, wrong.Hint)
		require.False(t, wrong.InUse)
	}
	for _, addr := range []string{"unix:///run/x.sock", "tcp://127.0.0.1:0", "tcp://localhost:0", "tcp://[::1]:0", "http://127.0.0.1:80/"} {
		cfg := config(t, addr)
		require.NoError(t, cfg.Validate(), addr)
	}
	cfg := config(t, "tcp://127.0.0.1:0")
	cfg.TokenFile = ""
	require.ErrorContains(t, cfg.Validate(), "requires tokens")
	cfg.Listen, cfg.Probes = "unix:x", "4749"
	require.ErrorContains(t, cfg.Validate(), "field Probes")
}

func TestSocketIsPrivateAndRemovedOnStop(t *testing.T) {
	t.Parallel()
	s := serve(t, idleNode)
	info, err := os.Lstat(s.socket)
	require.NoError(t, err)
	require.Equal(t, os.ModeSocket|0o600, info.Mode())
	require.Equal(t, "unix:"+s.socket, s.server.Addr())
	s.cancel()
	require.NoError(t, <-s.done)
	s.done <- nil // the test's cleanup reads it again
	_, err = os.Lstat(s.socket)
	require.ErrorIs(t, err, os.ErrNotExist)
}

func TestSocketPathOfMaximumLengthWorks(t *testing.T) {
	t.Parallel()
	dir := sockettest.Dir(t)
	path := filepath.Join(dir, strings.Repeat("s", locate.MaxSocketPath-len(dir)-1))
	require.Len(t, path, locate.MaxSocketPath)
	server, err := New(idleNode, config(t, "unix:"+path))
	require.NoError(t, err)
	require.NoError(t, server.Listen())
	require.NoError(t, server.Close())
}

func TestSecondServerIsRefused(t *testing.T) {
	t.Parallel()
	s := serve(t, idleNode)
	second, err := New(idleNode, config(t, "unix:"+s.socket))
	require.NoError(t, err)
	var refused *ListenError
	require.ErrorAs(t, second.Serve(t.Context()), &refused)
	require.True(t, refused.InUse)
	_, err = s.client.Livez(t.Context())
	require.NoError(t, err, "the first one is as it was")
}

// deadSocket creates a stale socket file at path.
func deadSocket(t *testing.T, path string) {
	t.Helper()
	l, err := net.Listen("unix", path)
	require.NoError(t, err)
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	require.NoError(t, l.Close())
}

func TestSocketOfADeadNodeIsReplaced(t *testing.T) {
	t.Parallel()
	path := filepath.Join(sockettest.Dir(t), "api.sock")
	deadSocket(t, path)
	client, err := NewClient("unix:" + path)
	require.NoError(t, err)
	_, err = client.Livez(t.Context())
	var unreachable *UnreachableError
	require.ErrorAs(t, err, &unreachable)
	require.True(t, unreachable.Stale())

	server, err := New(idleNode, config(t, "unix:"+path))
	require.NoError(t, err)
	require.NoError(t, server.Listen())
	require.NoError(t, server.Close())
	_, err = client.Livez(t.Context())
	require.ErrorAs(t, err, &unreachable)
	require.False(t, unreachable.Stale())
	require.ErrorIs(t, err, os.ErrNotExist)
}

func TestClosedTCPPortIsNotReportedAsStaleSocket(t *testing.T) {
	t.Parallel()
	client, err := NewClient("tcp://127.0.0.1:1")
	require.NoError(t, err)
	_, err = client.Livez(t.Context())
	var unreachable *UnreachableError
	require.ErrorAs(t, err, &unreachable)
	require.ErrorIs(t, err, syscall.ECONNREFUSED)
	require.False(t, unreachable.Stale())
}

func TestRegularFileAtSocketPathIsNotRemoved(t *testing.T) {
	t.Parallel()
	path := filepath.Join(sockettest.Dir(t), "api.sock")
	require.NoError(t, os.WriteFile(path, []byte("precious"), 0o600))
	server, err := New(idleNode, config(t, "unix:"+path))
	require.NoError(t, err)
	require.ErrorContains(t, server.Listen(), "not a socket")
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "precious", string(text))
}

func TestSocketOfASuccessorIsNotRemoved(t *testing.T) {
	t.Parallel()
	path := filepath.Join(sockettest.Dir(t), "api.sock")
	server, err := New(idleNode, config(t, "unix:"+path))
	require.NoError(t, err)
	require.NoError(t, server.Listen())
	require.NoError(t, os.Rename(path, path+".old")) // prevents reuse of its inode
	deadSocket(t, path)
	require.NoError(t, server.Close())
	require.FileExists(t, path)
}

func TestSocketDirectoryIsCreated(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(sockettest.Dir(t), "a", "b")
	server, err := New(idleNode, config(t, "unix:"+filepath.Join(dir, "api.sock")))
	require.NoError(t, err)
	require.NoError(t, server.Listen())
	defer server.Close()
	info, err := os.Stat(dir)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o700), info.Mode().Perm())
}

func TestAPIIsServedOnLoopbackTCP(t *testing.T) {
	t.Parallel()
	server, err := New(labNode(t, "n1"), config(t, "tcp://127.0.0.1:0"))
	require.NoError(t, err)
	require.NoError(t, server.Listen())
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- server.Serve(ctx) }()
	require.NotContains(t, server.Addr(), ":0")
	client, err := NewClient(server.Addr())
	require.NoError(t, err)
	client = client.WithToken("write-secret")
	_, err = client.Set(t.Context(), "k", []byte("v"), WriteOptions{})
	require.NoError(t, err)

	second, err := New(idleNode, config(t, server.Addr()))
	require.NoError(t, err)
	var refused *ListenError
	require.ErrorAs(t, second.Listen(), &refused)
	require.True(t, refused.InUse)
	require.ErrorIs(t, refused, syscall.EADDRINUSE)

	client.Close()
	cancel()
	require.NoError(t, <-done)
}

func TestForeignHostsAndOriginsAreRefused(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"), "Node.internal", "[fd00::1]")
	for name, c := range map[string]struct {
		header []string
		code   string // empty if the request is served
	}{
		"localhost":                       {[]string{"Host", "localhost"}, ""},
		"with a port":                     {[]string{"Host", "LOCALHOST:4748"}, ""},
		"IPv4":                            {[]string{"Host", "127.0.0.1:4748"}, ""},
		"IPv6":                            {[]string{"Host", "[::1]:4748"}, ""},
		"a host of the configuration":     {[]string{"Host", "node.internal"}, ""},
		"an address of the configuration": {[]string{"Host", "[fd00::1]:4748"}, ""},
		"its own page":                    {[]string{"Host", "localhost:4748", "Origin", "http://localhost:4748"}, ""},
		"a name that resolves to us":      {[]string{"Host", "evil.example"}, node.CodeUnknownHost},
		"localhost as part of a name":     {[]string{"Host", "localhost.evil.example"}, node.CodeUnknownHost},
		"another loopback address":        {[]string{"Host", "127.0.0.2"}, ""},
		"another address":                 {[]string{"Host", "192.0.2.1"}, node.CodeUnknownHost},
		"another page":                    {[]string{"Origin", "https://evil.example"}, node.CodeForeignOrigin},
		"another port of this machine":    {[]string{"Host", "localhost:1", "Origin", "http://localhost:2"}, node.CodeForeignOrigin},
		"a page without an origin":        {[]string{"Origin", "null"}, node.CodeForeignOrigin},
		"a file":                          {[]string{"Origin", "file://localhost"}, node.CodeForeignOrigin},
		"a browser that tells of it":      {[]string{"Sec-Fetch-Site", "cross-site"}, node.CodeForeignOrigin},
		"a browser that types it in":      {[]string{"Sec-Fetch-Site", "none"}, ""},
		"a name far too long to repeat":   {[]string{"Host", strings.Repeat("h", 1000)}, node.CodeUnknownHost},
	} {
		t.Run(name, func(t *testing.T) {
			a := s.raw("PUT", "/v1/state/k", "v", c.header...)
			if c.code == "" {
				require.Equal(t, http.StatusOK, a.status, a.body)
				return
			}
			require.Equal(t, c.code, a.problem(t).Code)
			require.Less(t, len(a.body), 600)
			require.Empty(t, a.header.Get("Access-Control-Allow-Origin"))
		})
	}
}

func TestUnknownPathsAndMethodsReturnProblemDocuments(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	for request, code := range map[string]string{
		"GET /":                   node.CodeNotFound,
		"GET /v2/status":          node.CodeNotFound,
		"GET /docs":               node.CodeNotFound,
		"GET /openapi.yaml":       node.CodeNotFound,
		"POST /v1/status":         node.CodeMethodNotAllowed,
		"DELETE /v1/state":        node.CodeValidation, // it needs a prefix
		"PUT /v1/state":           node.CodeNotFound,   // the mux would redirect to /v1/state/
		"GET //v1/status":         node.CodeNotFound,
		"PUT /v1/digest":          node.CodeMethodNotAllowed,
		"BREW /v1/jobs":           node.CodeMethodNotAllowed,
		"GET /v1/members/nobody":  node.CodeUnknownMember,
		"GET /v1/state/none":      node.CodeNotFound,
		"GET /v1/jobs/none":       node.CodeUnknownJob,
		"GET /v1/digest?topic=no": node.CodeUnknownTopic,
	} {
		method, path, _ := strings.Cut(request, " ")
		e := s.raw(method, path, "").problem(t)
		require.Equal(t, code, e.Code, request)
		explained, known := node.Explain(code)
		require.True(t, known, code)
		require.Equal(t, explained.Status, e.Status, request)
	}
	require.NotEmpty(t, s.raw("POST", "/v1/status", "").header.Get("Allow"))
}

func TestNewRefusesANilNode(t *testing.T) {
	t.Parallel()
	_, err := New(nil, config(t, "unix:none"))
	require.EqualError(t, err, "the node is nil")
}

func TestHandlerPanicIsLoggedAndReturnsAnError(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	cfg := config(t, "unix:none")
	cfg.Logger = unqueued(slog.NewTextHandler(&log, nil))
	server, err := New(idleNode, cfg)
	require.NoError(t, err)
	replace(server, "/v1/status", func(huma.Context) { panic("boom") })
	a := inProcess(t, handlerOf(server), "GET", "/v1/status")
	e := a.problem(t)
	require.Equal(t, node.CodeInternal, e.Code)
	require.NotContains(t, a.body, "boom")
	require.Contains(t, log.String(), "boom")
	require.Contains(t, log.String(), e.RequestID)
}

func TestServerStopsWithStreamsAndWaitsOpen(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	events := read(t, s.client.WatchState(t.Context(), WatchOptions{}))
	events.one()
	waited := make(chan error, 1)
	go func() {
		_, err := s.client.Set(context.Background(), "k", nil, WriteOptions{Wait: "1", WaitTimeout: 2 * patience})
		waited <- err
	}()
	require.Equal(t, "put k=", short(events.one()))
	s.cancel()
	require.NoError(t, <-s.done)
	s.done <- nil
	_, err, _ := events.next()
	require.ErrorIs(t, err, apiclient.ErrStreamEnded, "it was not cut off")
	err = <-waited
	require.Equal(t, node.CodeNotSeen, codeOf(t, err), "the write stands")
	require.ErrorContains(t, err, "k was written as version 1, but only 0 of 0 members confirmed it before the node stopped")
	_, err = s.client.Livez(t.Context())
	var unreachable *UnreachableError
	require.ErrorAs(t, err, &unreachable)
}

func TestShutdownClosesStalledRequests(t *testing.T) {
	t.Parallel()
	s := serve(t, idleNode)
	conn, err := net.Dial("unix", s.socket)
	require.NoError(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, "PUT /v1/state/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\nthe rest never comes")
	require.NoError(t, err)
	s.cancel()
	require.NoError(t, <-s.done)
	s.done <- nil
	_, err = io.ReadAll(conn) // returns because the server has closed the connection
	if err != nil {
		require.ErrorIs(t, err, syscall.ECONNRESET)
	}
}

func TestStopRouteCallsConfigStop(t *testing.T) {
	t.Parallel()
	s := serve(t, idleNode)
	require.NoError(t, s.client.Stop(t.Context()))
	<-s.stops
	require.Equal(t, http.StatusAccepted, s.raw("POST", "/v1/stop", "").status)
	<-s.stops
}

func TestClientExplainsBadAddressOrServer(t *testing.T) {
	t.Parallel()
	_, err := NewClient("127.0.0.1:port")
	var wrong *ListenError
	require.ErrorAs(t, err, &wrong)

	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	other := &http.Server{Handler: http.NotFoundHandler()}
	done := make(chan error, 1)
	go func() { done <- other.Serve(l) }()
	client, err := NewClient("tcp://" + l.Addr().String())
	require.NoError(t, err)
	_, err = client.Status(t.Context())
	require.Equal(t, node.CodeInternal, codeOf(t, err))
	require.ErrorContains(t, err, "404")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = client.Status(ctx)
	require.ErrorIs(t, err, context.Canceled)
	client.Close()
	require.NoError(t, other.Close())
	require.ErrorIs(t, <-done, http.ErrServerClosed)
}

func TestEchoedInputIsCutBetweenRunes(t *testing.T) {
	t.Parallel()
	server := serve(t, idleNode)
	echo := func(input string) string {
		return server.raw("GET", "/v1/state?cursor="+url.QueryEscape(input), "").problem(t).Errors[0].Value
	}
	require.Equal(t, "short!", echo("short!"))
	for n := range 8 {
		s := echo(strings.Repeat("a", n) + strings.Repeat("é", 100))
		require.LessOrEqual(t, len(s), maxEcho)
		require.True(t, strings.HasSuffix(s, "é…"), s)
	}
}

func TestErrorMessageListsAllFaults(t *testing.T) {
	t.Parallel()
	e := &Error{Code: node.CodeValidation, Detail: "the request is not valid"}
	e.Errors = []Fault{{Location: "a", Message: "one"}, {Location: "b", Message: "two"}}
	require.EqualError(t, e, "the request is not valid: a: one; b: two")
}

func TestErrorTitleIsMadeFromTheCode(t *testing.T) {
	t.Parallel()
	s := serve(t, idleNode)
	require.Equal(t, "Validation", s.raw("DELETE", "/v1/state", "").problem(t).Title)
	require.Equal(t, "Method not allowed", s.raw("PUT", "/v1/digest", "").problem(t).Title)
}
