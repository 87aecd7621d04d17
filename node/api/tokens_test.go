package api_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/connlimit"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
)

func write(t testing.TB, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func tokenFile(t testing.TB) string {
	t.Helper()
	text := "# who may what\n\n"
	for _, scope := range scopes {
		text += fmt.Sprintf("ci:%s:%x\n", scope, sha256.Sum256([]byte(scope+"-secret")))
	}
	return write(t, "tokens", text)
}

// run runs a server until the test ends.
func run(t *testing.T, cfg Config) *Server {
	t.Helper()
	s, err := New(labNode(t, "n1"), cfg)
	require.NoError(t, err)
	require.NoError(t, s.Listen())
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Serve(ctx) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-done)
	})
	return s
}

// ask sends a request with token, if it is not empty, and returns the status and the error code.
func ask(t *testing.T, c *http.Client, method, url, token string) (status int, code string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader("{}"))
	require.NoError(t, err)
	if token != "" {
		req.Header.Set("Authorization", token)
	}
	resp, err := c.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	if resp.StatusCode == http.StatusUnauthorized {
		require.Equal(t, "Bearer", resp.Header.Get("WWW-Authenticate"))
	}
	return resp.StatusCode, answer{resp.StatusCode, resp.Header, string(body)}.code()
}

// code returns the error code of a problem document, or "" for any other response.
func (a answer) code() string {
	if _, rest, found := strings.Cut(a.body, `"code":"`); found {
		code, _, _ := strings.Cut(rest, `"`)
		return code
	}
	return ""
}

func TestTokenAllowsOnlyTheRoutesOfItsScope(t *testing.T) {
	s := run(t, config(t, "tcp://127.0.0.1:0"))
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	for request, need := range map[string]string{
		"GET /v1/status":                    "read",
		"GET /metrics":                      "read",
		"GET /livez":                        "read",
		"GET /openapi.json":                 "read",
		"GET /v1/export":                    "read",
		"PUT /v1/state/k":                   "write",
		"DELETE /v1/state/k":                "write",
		"DELETE /v1/state?prefix=k":         "write",
		"POST /v1/jobs":                     "write",
		"POST /v1/jobs/x/drain":             "admin",
		"POST /v1/jobs/x/pause":             "admin",
		"GET /v1/mining":                    "read",
		"PUT /v1/mining":                    "write",
		"GET /v1/workers":                   "read",
		"POST /v1/reload":                   "admin",
		"PATCH /v1/node/log-levels":         "admin",
		"GET /v1/node/log-levels":           "read",
		"POST /v1/stop":                     "admin",
		"POST /v1/st%6Fp":                   "admin",
		"PUT /v1/locks/job":                 "write",
		"POST /v1/locks/job/break":          "admin",
		"GET /v1/consensus":                 "read",
		"PUT /v1/consensus/voters/n4":       "admin",
		"POST /v1/consensus/recover":        "admin",
		"POST /v1/access":                   "admin",
		"POST /v1/restore":                  "admin",
		"POST /v1/import":                   "admin",
		"POST /v1/peers":                    "admin",
		"DELETE /v1/peers/12D3KooWnobody":   "admin",
		"POST /v1/access/../../v1/././stop": "admin", // and then not found
	} {
		method, path, _ := strings.Cut(request, " ")
		for i, name := range scopes {
			status, code := ask(t, client, method, s.Addr()+path, "Bearer "+name+"-secret")
			if i < slices.Index(scopes, need) {
				require.Equal(t, http.StatusForbidden, status, "%s with scope %s", request, name)
				require.Equal(t, node.CodeTokenScope, code)
			} else {
				require.NotContains(t, []string{node.CodeTokenScope, node.CodeNoToken}, code, "%s with scope %s", request, name)
			}
		}
		for _, token := range []string{"", "Bearer ", "Bearer wrong", "Basic admin-secret", "admin-secret"} {
			status, code := ask(t, client, method, s.Addr()+path, token)
			require.Equal(t, http.StatusUnauthorized, status, "%s with %q", request, token)
			require.Equal(t, node.CodeNoToken, code)
		}
	}
}

func TestInvalidTokenFileErrorNamesTheLine(t *testing.T) {
	hash := strings.Repeat("0f", 32)
	for text, reason := range map[string]string{
		"":                                 "no token",
		"# nobody":                         "no token",
		"ci:read:" + hash + "\nci:" + hash: ":2: expected NAME:SCOPE:SHA256",
		":read:" + hash:                    ":1: expected",
		"ci:root:" + hash:                  `scope "root" is not one of read, write, admin`,
		"ci:read:secret":                   "64 hex digits",
		"ci:read:" + hash + "0f":           "64 hex digits",
	} {
		cfg := config(t, "tcp://127.0.0.1:0")
		cfg.TokenFile = write(t, "tokens", text)
		_, err := New(idleNode, cfg)
		require.ErrorContains(t, err, reason, text)
		require.NotContains(t, err.Error(), "secret")
	}
	cfg := config(t, "tcp://127.0.0.1:0")
	cfg.TokenFile = filepath.Join(t.TempDir(), "none")
	_, err := New(idleNode, cfg)
	require.ErrorIs(t, err, os.ErrNotExist)
	require.Equal(t, node.ExitUsage, node.ExitCode(err))
}

// certificate creates a self-signed certificate for name, and returns its files and a pool that trusts it.
func certificate(t *testing.T, name string) (certFile, keyFile string, known *x509.CertPool) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	about := &x509.Certificate{
		SerialNumber: big.NewInt(1), DNSNames: []string{name}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, about, about, key.Public(), key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	cert := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	known = x509.NewCertPool()
	require.True(t, known.AppendCertsFromPEM([]byte(cert)))
	return write(t, "cert.pem", cert), write(t, "key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}))), known
}

func TestOtherMachinesAreServedOverTLS(t *testing.T) {
	cfg := config(t, "https://0.0.0.0:0")
	var known *x509.CertPool
	cfg.CertFile, cfg.KeyFile, known = certificate(t, "node.example")
	s := run(t, cfg)
	_, port, found := strings.Cut(strings.TrimPrefix(s.Addr(), "https://"), "]:")
	require.True(t, found, s.Addr())

	client, err := NewClient("https://localhost:" + port)
	require.NoError(t, err)
	defer client.Close()
	client = client.WithToken("write-secret")
	whitebox.ConnOf(client).HTTP.Transport.(*http.Transport).TLSClientConfig = &tls.Config{RootCAs: known, ServerName: "node.example"}
	_, err = client.Set(t.Context(), "k", []byte("v"), WriteOptions{})
	require.NoError(t, err)
	whitebox.ConnOf(client).Base = "https://node.example:" + port
	v, err := client.Get(t.Context(), "k", "")
	require.NoError(t, err, "the certificate's name is the node's")
	require.Equal(t, "v", string(v.Value))
	whitebox.ConnOf(client).Base = "https://other.example:" + port
	_, err = client.Get(t.Context(), "k", "")
	require.Equal(t, node.CodeUnknownHost, codeOf(t, err))

	cfg.KeyFile = cfg.CertFile
	_, err = New(idleNode, cfg)
	require.ErrorContains(t, err, "cannot load the certificate")
	require.Equal(t, node.ExitUsage, node.ExitCode(err))
}

func TestUnauthenticatedConnectionIsClosedAfterOneResponse(t *testing.T) {
	cfg := config(t, "tcp://127.0.0.1:0")
	cfg.Probes = "127.0.0.1:0"
	s := run(t, cfg)
	for at, status := range map[net.Addr]string{addrOf(s): "401", probeAddrOf(s): "200"} {
		for _, head := range []string{"", "Content-Length: 10\r\n"} {
			conn, err := net.Dial("tcp", at.String())
			require.NoError(t, err)
			defer conn.Close()
			_, err = io.WriteString(conn, "GET /livez HTTP/1.1\r\nHost: localhost\r\n"+head+"\r\n")
			require.NoError(t, err)
			require.NoError(t, conn.SetReadDeadline(time.Now().Add(2*headerTimeout)))
			answer, err := io.ReadAll(conn)
			require.NoError(t, err, "the server does not close it")
			require.Contains(t, string(answer), "HTTP/1.1 "+status)
		}
	}
}

func TestClientSendsTokenToRemoteHostsOnlyOverTLS(t *testing.T) {
	for addr, safe := range map[string]bool{
		"unix:x.sock": true, "tcp://127.0.0.1:4748": true, "http://localhost:4748": true, "https://node.example:4748": true,
		"tcp://192.0.2.1:4748": false, "http://node.example:4748": false,
	} {
		client, err := NewClient(addr)
		require.NoError(t, err)
		_, err = whitebox.ConnOf(client).Request(t.Context(), http.MethodGet, "/livez", nil, nil)
		require.NoError(t, err, "there is no token")
		client = client.WithToken("secret")
		_, err = whitebox.ConnOf(client).Request(t.Context(), http.MethodGet, "/livez", nil, nil)
		if safe {
			require.NoError(t, err, addr)
			continue
		}
		require.Error(t, err, addr) // so the next call sends nothing
		_, err = client.Livez(t.Context())
		var refused *ListenError
		require.ErrorAs(t, err, &refused, addr)
		require.Contains(t, refused.Hint, "https://")
	}
}

func TestProbeListenerNeedsNoTokenAndServesOnlyProbes(t *testing.T) {
	cfg := config(t, "tcp://127.0.0.1:0")
	cfg.Probes = "127.0.0.1:0"
	s := run(t, cfg)
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	at := "http://" + probeAddrOf(s).String()
	for path, want := range map[string]int{
		"/metrics": http.StatusOK, "/livez": http.StatusOK, "/v1/status": http.StatusNotFound, "/v1/state/k": http.StatusNotFound,
		"/metrics/../v1/status": http.StatusNotFound, "/": http.StatusNotFound,
	} {
		status, _ := ask(t, client, http.MethodGet, at+path, "")
		require.Equal(t, want, status, path)
	}
	status, _ := ask(t, client, http.MethodPost, at+"/v1/stop", "Bearer admin-secret")
	require.Equal(t, http.StatusNotFound, status)

	cfg.Probes = probeAddrOf(s).String()
	second, err := New(idleNode, cfg)
	require.NoError(t, err)
	require.EqualError(t, second.Listen(), "metrics.listen "+cfg.Probes+": address already in use")
}

func TestClosingATLSConnectionDoesNotBlock(t *testing.T) {
	certFile, keyFile, _ := certificate(t, "node.example")
	cert, err := tls.LoadX509KeyPair(certFile, keyFile)
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		theirs, ours := net.Pipe()
		conn := tls.Server(ours, &tls.Config{Certificates: []tls.Certificate{cert}, SessionTicketsDisabled: true})
		go tls.Client(theirs, &tls.Config{InsecureSkipVerify: true}).Handshake()
		require.NoError(t, conn.Handshake())
		began := time.Now()
		open := connlimit.Set{Limit: 1}
		open.Track(conn, http.StateNew)
		open.CloseAll() // the peer has stopped reading
		require.Zero(t, time.Since(began))
	})
}
