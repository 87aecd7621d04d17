package api_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
	"github.com/p2pnode/p2pnode/testnet/testkit/sockettest"
)

// consulListener is a server of a real node, with a client of its Consul listener.
type consulListener struct {
	*Server
	node   *node.Node
	cfg    Config
	stop   func()
	client *http.Client
	url    string
}

func serveConsul(t *testing.T, listen string) consulListener {
	t.Helper()
	n, err := node.Start(t.Context(), node.DefaultConfig(node.ProfileLocal), node.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	require.Eventually(t, func() bool { _, err := n.Services().Catalog(); return err == nil }, time.Minute, time.Millisecond)

	dir := sockettest.Dir(t)
	cfg, trust := config(t, "unix:"+filepath.Join(dir, "s")), &tls.Config{ServerName: "node.example"}
	cfg.Consul, cfg.TokenFile, cfg.TokenStore = listen, tokenFile(t), filepath.Join(dir, "tokens")
	cfg.ConsulKV, cfg.ConsulRegister = []string{"app/", "web/", "~/"}, true
	cfg.CertFile, cfg.KeyFile, trust.RootCAs = certificate(t, trust.ServerName)
	s, err := New(n, cfg)
	require.NoError(t, err)
	require.NoError(t, s.Listen())
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- s.Serve(ctx) }()
	t.Cleanup(func() { require.NoError(t, <-done) })

	scheme := "http"
	if strings.HasPrefix(listen, "https://") {
		scheme = "https"
	}
	port := (*whitebox.ServerOf(s).ConsulListener).Addr().(*net.TCPAddr).Port
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}}
	return consulListener{s, n, cfg, stop, client, fmt.Sprintf("%s://127.0.0.1:%d/v1/health/service/web", scheme, port)}
}

// createToken returns the secret of a new token with the scope write. fields are those of a TokenSpec in JSON.
func (c consulListener) createToken(t *testing.T, fields string) string {
	return createOn(t, c.Server, `{"scope":"write",`+fields+`}`)
}

// get returns the status and the body of a request with one header, or the error's text.
func (c consulListener) get(params, header, value string) string {
	r, _ := http.NewRequest(http.MethodGet, c.url+params, nil)
	r.Header.Set(header, value)
	r.Host = r.Header.Get("Host")
	response, err := c.client.Do(r)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return fmt.Sprintf("%d %s", response.StatusCode, body)
}

func TestConsulOnLoopbackRefusesOnlyWebPages(t *testing.T) {
	t.Parallel()
	c := serveConsul(t, "127.0.0.1:0")
	require.Equal(t, "200 []\n", c.get("", "Accept", "*/*"))
	require.Equal(t, "200 []\n", c.get("", "X-Consul-Token", "left over from Consul"))
	require.Regexp(t, "^403 .*Host header", c.get("", "Host", "page.example"))
	require.Regexp(t, "^403 .*cross-origin", c.get("", "Origin", "https://page.example"))
}

func TestConsulBeyondLoopbackNeedsToken(t *testing.T) {
	t.Parallel()
	for _, listen := range []string{":0", "https://0.0.0.0:0"} {
		c := serveConsul(t, listen)
		require.Regexp(t, "^403 .*token create", c.get("", "Accept", "*/*"))
		require.Regexp(t, "^403 .*token create", c.get("", "X-Consul-Token", "wrong"))
		limited := c.createToken(t, `"name":"app","prefix":"app/"`)
		require.Regexp(t, "^403 .*limited", c.get("", "X-Consul-Token", limited))
		require.Equal(t, "200 []\n", c.get("", "X-Consul-Token", "read-secret"))
		require.Equal(t, "200 []\n", c.get("", "Authorization", "Bearer admin-secret"))
		require.Equal(t, "200 []\n", c.get("?token=read-secret", "Host", "consul.example"))
	}
}

func TestConsulBlockingQueryEndsWithError(t *testing.T) {
	t.Parallel()
	for want, interrupt := range map[string]func(consulListener){
		"revoked": func(c consulListener) {
			c.cfg.TokenFile = ""
			require.NoError(t, c.Reload(c.cfg))
		},
		"stopping": func(c consulListener) { c.stop() },
	} {
		c := serveConsul(t, ":0")
		catalog, err := c.node.Services().Catalog()
		require.NoError(t, err)
		result := make(chan string, 1)
		go func() {
			result <- c.get(fmt.Sprint("?index=", catalog.Service("web").Index), "X-Consul-Token", "read-secret")
		}()
		require.Eventually(t, func() bool { // until the request is admitted
			withToken, withoutToken := whitebox.ServerOf(c.Server).Clients()
			return withToken == 1 && withoutToken == 0
		}, time.Minute, time.Millisecond)
		interrupt(c)
		require.Regexp(t, "^503 .*"+want, <-result)
	}
}

func TestConsulAddressIsValidated(t *testing.T) {
	t.Parallel()
	for listen, want := range map[string]string{"8500": "is not HOST:PORT", ":8500": "requires tokens", "https://localhost:8501": "requires a certificate"} {
		cfg := config(t, "unix:api.sock")
		cfg.Consul, cfg.TokenFile = listen, ""
		require.ErrorContains(t, cfg.Validate(), want)
	}
}
