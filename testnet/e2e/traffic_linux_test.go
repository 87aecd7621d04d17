package e2e

// This test sends requests through HAProxy to servers on the hosts of a lab, while their nodes are disturbed.

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

// trafficProxy has no checks and no retries, and follows each answer at once, so it hides no fault of the catalog. It
// keeps its servers only while its own node gives no answer.
const trafficProxy = `
resolvers p2pnode
  nameserver local 127.0.0.1:8600
  timeout resolve 100ms
  timeout retry 100ms
  hold valid 100ms
  hold nx 1ms
  hold obsolete 1ms
  hold timeout 5m
  hold other 5m
  hold refused 5m
defaults
  mode http
  retries 0
  timeout connect 1m
  timeout client 1m
  timeout server 1m
frontend all
  bind unix@proxy.sock
  use_backend db if { path /db }
  default_backend web
backend web
  server-template web 5 _web._tcp.service.p2p resolvers p2pnode init-addr none
backend db
  server-template db 2 _db._tcp.service.p2p resolvers p2pnode init-addr none
`

// startProxy runs HAProxy on the first host. The result requests a path, and returns the server's name or an error text.
func (n labNet) startProxy() func(path string) string {
	cmd := exec.CommandContext(n.t.Context(), "haproxy", "-db", "-f", "haproxy.cfg")
	cmd.Dir, cmd.Stderr = n.t.TempDir(), n.t.Output()
	require.NoError(n.t, os.WriteFile(filepath.Join(cmd.Dir, "haproxy.cfg"), []byte(trafficProxy), 0o600))
	require.NoError(n.t, n.lab.Start(0, cmd))
	n.t.Cleanup(func() { _ = cmd.Wait() }) // it has been killed
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(cmd.Dir, "proxy.sock"))
	}
	client := http.Client{Timeout: soon, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	return func(path string) string {
		r, err := client.Get("http://proxy" + path)
		if err != nil {
			return err.Error()
		}
		defer r.Body.Close()
		body, _ := io.ReadAll(r.Body)
		return string(body)
	}
}

// offer starts a server on a host, which responds with the name of the host's node, and registers it.
func (n labNet) offer(host int, services ...string) *http.Server {
	name := fmt.Sprint("n", host+1)
	var listener net.Listener
	var err error
	require.NoError(n.t, n.lab.Do(host, func() { listener, err = net.Listen("tcp4", ":8080") }))
	require.NoError(n.t, err)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, name) })}
	go server.Serve(listener)
	n.t.Cleanup(func() { server.Close() })
	for _, service := range services {
		n.cli(name, "service", "register", service, "--port", "8080", "--check-http", "http://127.0.0.1:8080/")
	}
	return server
}

// sendRequests fails the test for each request that no server answers, until stop is called.
func sendRequests(t *testing.T, get func(path string) string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var sending sync.WaitGroup
	for _, path := range []string{"/web", "/db"} {
		sending.Go(func() {
			sent := 0
			for ; ctx.Err() == nil && assert.Regexp(t, `^n\d$`, get(path), path); sent++ {
				time.Sleep(20 * time.Millisecond)
			}
			t.Logf("%d requests for %s succeeded", sent, path)
		})
	}
	return func() { cancel(); sending.Wait() }
}

// The proxy is beside n1. The service db has a single instance, so any gap in its listing fails a request.
func TestProxyDropsNoRequest(t *testing.T) {
	need.Programs(t, "haproxy")
	t.Parallel()
	hosts := newLab(t, 5)
	planned, p := planLab(t, hosts)
	n := labNet{planned, hosts, func(int) []string { return []string{"--profile", "lan", "--dns", "127.0.0.1:8600"} }}
	start := func(host int) {
		require.NoError(t, n.run(n.within(2*time.Minute), p, host))
		require.NoError(t, n.l.Save(p))
	}
	for host := range 4 {
		start(host)
	}
	n.offer(1, "web", "db")
	n.offer(2, "web")
	replaced := n.offer(3, "web")
	get := n.startProxy()
	reaches := func(path string, want ...string) {
		t.Helper()
		n.poll(n.within(soon), fmt.Sprint("responses from ", want), func() (any, bool) {
			seen := map[string]bool{}
			for range 40 {
				seen[get(path)] = true
			}
			return seen, slices.Equal(slices.Sorted(maps.Keys(seen)), want)
		})
	}
	reaches("/web", "n2", "n3", "n4")
	reaches("/db", "n2")
	defer sendRequests(t, get)()

	t.Log("every node restarts")
	for host, pn := range p.Nodes[:4] {
		n.cli(pn.Name, "stop", "--restarting")
		time.Sleep(time.Second) // a wrong answer would reach the proxy meanwhile
		start(host)
	}
	t.Log("n2 restarts as under systemd")
	process, err := n.l.Process("n2")
	require.NoError(t, err)
	require.NoError(t, process.Signal(syscall.SIGHUP))
	require.NoError(t, process.Gone(n.within(soon)))

	t.Log("meanwhile, n5 replaces n4")
	start(4)
	start(1)
	n.offer(4, "web")
	n.cli("n4", "stop")
	reaches("/web", "n2", "n3", "n5")
	require.NoError(t, replaced.Shutdown(n.within(soon)))

	t.Log("the proxy's peer port is blocked")
	const block = "table inet f {\nchain in { type filter hook input priority 0; th dport %d drop; th sport %[1]d drop; }\n}\n"
	configureHost(t, hosts, 0, fmt.Sprintf(block, labPort), "nft", "-f", "-")
	for _, name := range []string{"n2", "n3", "n5"} {
		n.becomes(n.within(2*time.Minute), "n1", name, "dead")
	}
	time.Sleep(time.Second)
	reaches("/web", "n2", "n3", "n5")
	require.Equal(t, 3, strings.Count(n.cli("n1", "service", "ls", "web"), "healthy (stale)"))

	configureHost(t, hosts, 0, "delete table inet f\n", "nft", "-f", "-")
	n.poll(n.within(2*time.Minute), "a current catalog", func() (any, bool) {
		list, err := n.client("n1").Services(t.Context(), api.ServiceFilter{})
		return list, err == nil && !slices.ContainsFunc(list.Items, func(i api.ServiceInstance) bool { return i.Stale })
	})
	reaches("/web", "n2", "n3", "n5")
}
