package api_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
)

// pipes is an in-memory listener. A client connects by sending it one end of a net.Pipe.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if conn, open := <-p; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (p pipes) Close() error { close(p); return nil }

func (pipes) Addr() net.Addr { return &net.UnixAddr{} }

// connect returns the client's end of a new connection.
func (p pipes) connect() net.Conn {
	client, conn := net.Pipe()
	p <- conn
	return client
}

// askOn sends a GET request for path on conn, without reading the response. head holds extra header lines.
func askOn(t *testing.T, conn net.Conn, path, head string) {
	t.Helper()
	_, err := io.WriteString(conn, "GET "+path+" HTTP/1.1\r\nHost: localhost\r\n"+head+"\r\n")
	require.NoError(t, err)
}

// closed reports whether the server has closed conn.
func closed(conn net.Conn) bool {
	return errors.Is(conn.SetWriteDeadline(time.Time{}), io.ErrClosedPipe)
}

// runInMemory runs a server until the test ends, and returns it with the listeners of its API and its probes.
func runInMemory(t *testing.T, cfg Config) (s *Server, api, probes pipes) {
	t.Helper()
	s, err := New(idleNode, cfg)
	require.NoError(t, err)
	api, probes = make(pipes), make(pipes)
	inside := whitebox.ServerOf(s)
	*inside.Listener, *inside.ProbeListener = api, probes
	*inside.Metrics = func() []node.Metric { return nil } // the node is outside of the bubble
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- s.Serve(ctx) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-served)
	})
	return s, api, probes
}

func TestIdleProbeConnectionsAreBoundedAndBlockNoNewClient(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, _, open := runInMemory(t, config(t, "unix:none"))
		began := time.Now()
		var strangers []net.Conn
		for i := range maxProbes {
			strangers = append(strangers, open.connect())
			if i%2 == 1 { // the other half sends nothing
				askOn(t, strangers[i], "/metrics", "") // the response is never read
			}
		}
		require.False(t, closed(strangers[0]))
		kubelet := open.connect()
		askOn(t, kubelet, "/livez", "")
		answer, err := http.ReadResponse(bufio.NewReader(kubelet), nil)
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, answer.StatusCode)
		require.Equal(t, began, time.Now(), "it had to wait")
		require.True(t, closed(strangers[0]))
		require.False(t, closed(strangers[2]))

		synctest.Sleep(max(headerTimeout, scrapeTimeout))
		for _, stranger := range strangers {
			require.True(t, closed(stranger))
		}
	})
}

func TestUnauthenticatedConnectionsAreBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, api, _ := runInMemory(t, config(t, "tcp://127.0.0.1:0"))
		known := api.connect()
		askOn(t, known, "/livez", "Authorization: Bearer read-secret\r\n")
		answer, err := http.ReadResponse(bufio.NewReader(known), nil)
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, answer.StatusCode)
		var strangers []net.Conn
		for range maxStrangers + 1 {
			strangers = append(strangers, api.connect())
		}
		synctest.Wait()
		require.True(t, closed(strangers[0]))
		require.False(t, closed(strangers[1]))
		require.False(t, closed(known))
	})
}

func TestConcurrentUnauthenticatedScrapesAreBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server, err := New(idleNode, config(t, "unix:none"))
		require.NoError(t, err)
		counted := make(chan struct{})
		*whitebox.ServerOf(server).Metrics = func() []node.Metric { <-counted; return nil }
		told := make(chan int)
		for range maxScrapes {
			go func() { told <- inProcess(t, *whitebox.ServerOf(server).ProbeHandler, "GET", "/metrics").status }()
		}
		synctest.Wait()
		require.Equal(t, http.StatusServiceUnavailable, inProcess(t, *whitebox.ServerOf(server).ProbeHandler, "GET", "/metrics").status)
		go func() { told <- inProcess(t, handlerOf(server), "GET", "/metrics").status }()
		synctest.Wait()
		close(counted)
		for range maxScrapes + 1 {
			require.Equal(t, http.StatusOK, <-told)
		}
	})
}
