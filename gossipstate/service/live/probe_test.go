package live

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/service"
)

func TestProbeOfARealServer(t *testing.T) {
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	defer server.Close()
	mux.HandleFunc("/ok", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	mux.HandleFunc("/busy", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "secret", http.StatusServiceUnavailable) })
	mux.HandleFunc("/hang", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	mux.HandleFunc("/crash", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	mux.Handle("/moved", http.RedirectHandler("/ok", http.StatusFound))
	mux.Handle("/loop", http.RedirectHandler("/loop", http.StatusFound))
	mux.Handle("/away", http.RedirectHandler(strings.Replace(server.URL, "127.0.0.1", "localhost", 1)+"/ok", http.StatusFound))
	get := func(path string, timeout time.Duration) error {
		c := check{CheckHTTP: server.URL + path, Timeout: timeout}
		return c.probe(t.Context(), nil)
	}
	require.NoError(t, probeTCP(t.Context(), server.Listener.Addr().String()))
	require.NoError(t, get("/moved", time.Minute))
	require.EqualError(t, get("/busy", time.Minute), "HTTP 503 Service Unavailable")
	require.EqualError(t, get("/loop", time.Minute), "HTTP 302 Found")
	require.EqualError(t, get("/away", time.Minute), "HTTP 302 Found")
	require.EqualError(t, get("/hang", 100*time.Millisecond), "timed out after 100ms")
	require.EqualError(t, get("/crash?token=secret", time.Minute), "EOF")
}

func TestProbeWithHeadersAndTLSSettings(t *testing.T) {
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != "shop.example" || r.Header.Get("X-Key") != "secret" {
			http.Redirect(w, r, plain.URL, http.StatusFound)
		}
	}))
	defer server.Close()
	d := service.Definition{CheckHTTP: server.URL, CheckHeaders: map[string]string{"host": "shop.example", "X-Key": "secret"}}
	probe := func() error { return probeHTTP(t.Context(), &d) }
	require.ErrorContains(t, probe(), "certificate")

	d.CheckCAFile = filepath.Join(t.TempDir(), "ca.pem")
	require.ErrorContains(t, probe(), "the CA file cannot be read")
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	require.NoError(t, os.WriteFile(d.CheckCAFile, ca, 0o600))
	d.CheckServerName = "example.com"
	require.NoError(t, probe())
	d.CheckServerName = "other.invalid"
	require.ErrorContains(t, probe(), "not other.invalid")
	d.CheckCAFile, d.CheckSkipVerify = "", true
	require.NoError(t, probe())

	delete(d.CheckHeaders, "host")
	require.EqualError(t, probe(), "HTTP 302 Found", "the headers must not follow a redirect to http")
}
