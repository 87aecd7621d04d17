package api_test

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
)

// tokenConfig is the Config of a server on TCP that can create tokens.
func tokenConfig(t *testing.T) Config {
	cfg := config(t, "tcp://127.0.0.1:0")
	cfg.TokenStore, cfg.Logger = filepath.Join(t.TempDir(), "tokens.json"), slog.New(slog.DiscardHandler)
	return cfg
}

func callWithToken(ctx context.Context, handler http.Handler, secret, request, body string) answer {
	method, path, _ := strings.Cut(request, " ")
	r, rec := httptest.NewRequestWithContext(ctx, method, "http://localhost"+path, strings.NewReader(body)), httptest.NewRecorder()
	if secret != "" {
		r.Header.Set("Authorization", "Bearer "+secret)
	}
	handler.ServeHTTP(rec, r)
	return answer{rec.Code, rec.Header(), rec.Body.String()}
}

// streamWithToken opens a stream without events, which needs the scope admin. The channel gets its whole response when it ends.
func streamWithToken(t *testing.T, s *Server, secret string) <-chan answer {
	replace(s, "/stream", func(hc huma.Context) { whitebox.ServerOf(s).RelayState(hc, sending[replica.Event](nil)) })
	ended := make(chan answer, 1)
	streaming := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handlerOf(s).ServeHTTP(recorderWithDeadline{w.(*httptest.ResponseRecorder)}, r)
	})
	go func() { ended <- callWithToken(t.Context(), streaming, secret, "GET /stream", "") }()
	synctest.Wait()
	return ended
}

// serverWithPrefixToken returns a server, and a token that may write under app/.
func serverWithPrefixToken(t *testing.T) (*Server, string) {
	s, err := New(labNode(t, "n1"), tokenConfig(t))
	require.NoError(t, err)
	return s, createOn(t, s, `{"name":"app","scope":"write","prefix":"app/"}`)
}

func TestEveryRouteEnforcesTokens(t *testing.T) {
	t.Parallel()
	s, limited := serverWithPrefixToken(t)
	withoutData := []string{"/livez", "/readyz", "/openapi.json", "/v1/version", "/v1/node"}
	parameter := regexp.MustCompile(`\{\w+\}`)
	ended, cancel := context.WithCancel(t.Context()) // so that a stream which is allowed by mistake ends
	cancel()
	permissions := whitebox.Scopes()
	var walked []string
	for path, methods := range object(t, callWithToken(t.Context(), handlerOf(s), limited, "GET /openapi.json", "").body)["paths"].(map[string]any) {
		for method := range methods.(map[string]any) {
			route := strings.ToUpper(method) + " " + strings.ReplaceAll(path, "{key}", "{key...}")
			walked = append(walked, route)
			need, listed := permissions[route]
			require.True(t, listed, "add %s to permissions", route)
			require.True(t, method == "get" || need != "read", "a read token may call %s", route)
			code := func(secret string) string {
				request := strings.ToUpper(method) + " " + parameter.ReplaceAllString(path, "other")
				return callWithToken(ended, handlerOf(s), secret, request, `{"delete":["other"]}`).code()
			}
			require.Equal(t, node.CodeNoToken, code(""), route)
			require.Equal(t, node.CodeNoToken, code(limited+"X"), route)
			for _, lower := range scopes[:slices.Index(scopes, need)] {
				require.Equal(t, node.CodeTokenScope, code(lower+"-secret"), "%s with scope %s", route, lower)
			}
			require.Equal(t, slices.Contains(withoutData, path), code(limited) != node.CodeTokenScope, "%s with a prefix", route)
		}
	}
	for route := range permissions {
		require.True(t, slices.Contains(walked, route), "permissions lists %s, which does not exist", route)
	}

	whitebox.ServerOf(s).Routes.HandleFunc("GET /v1/unlisted", func(http.ResponseWriter, *http.Request) {})
	for secret, status := range map[string]int{limited: 403, "read-secret": 403, "write-secret": 403, "admin-secret": 200} {
		require.Equal(t, status, callWithToken(t.Context(), handlerOf(s), secret, "GET /v1/unlisted", "").status)
	}
}

func TestPrefixTokenReachesOnlyItsKeys(t *testing.T) {
	t.Parallel()
	s, limited := serverWithPrefixToken(t)
	check := func(allowed bool, request, body string) {
		a := callWithToken(t.Context(), handlerOf(s), limited, request, body)
		require.Equal(t, allowed, a.status != http.StatusForbidden, "%s %s: %s", request, body, a.body)
	}
	for key, allowed := range map[string]bool{"app/k": true, "app%2Fk": true, "app": false, "apple": false, "x/../app/k": false, "/app/k": false} {
		for _, request := range []string{
			"PUT /v1/state/", "GET /v1/state/", "HEAD /v1/state/", "GET /v1/proof/", "DELETE /v1/state/",
			"GET /v1/state?prefix=", "DELETE /v1/state?prefix=", "HEAD /v1/watch/state?exact=true&prefix=",
		} {
			check(allowed, request+key, "")
		}
	}
	for _, request := range []string{"GET /v1/export?prefix=app/", "GET /v1/state/x?prefix=app/", "GET /v1/state?prefix=&prefix=app/"} {
		check(false, request, "")
	}
	for _, txn := range []string{
		`{"set":[{"key":%q,"value":""}]}`, `{"delete":["app/a",%q]}`, `{"prune":%q}`, `{"if":[{"key":%q,"version":"1"}],"delete":["app/a"]}`,
	} {
		check(true, "POST /v1/txn", fmt.Sprintf(txn, "app/k"))
		check(false, "POST /v1/txn?dry_run=true", fmt.Sprintf(txn, "app"))
	}
	require.Equal(t, http.StatusOK, callWithToken(t.Context(), handlerOf(s), "write-secret", "PUT /v1/state/other", "private").status)
	for _, request := range []string{"GET /v1/state/app/../other", "GET /v1/state?prefix=app/&prefix=", "GET /v1/state?%70refix=app/"} {
		require.NotContains(t, callWithToken(t.Context(), handlerOf(s), limited, request, "").body, "private", request)
	}
}

func TestRevokingATokenEndsItsStreams(t *testing.T) {
	t.Parallel()
	cfg := tokenConfig(t)
	s := run(t, cfg)
	client, err := NewClient(s.Addr())
	require.NoError(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	admin := client.WithToken("admin-secret")
	created, err := admin.CreateToken(ctx, TokenSpec{Name: "app", Scope: "read", Prefix: "app/"})
	require.NoError(t, err)
	other := read(t, client.WithToken("read-secret").WatchState(ctx, WatchOptions{}))
	other.one()

	var last error
	for _, last = range client.WithToken(created.Secret).WatchState(ctx, WatchOptions{Prefix: "app/"}) {
		if last == nil { // the event synced
			_, err = admin.RevokeToken(ctx, "app")
			require.NoError(t, err)
		}
	}
	require.Equal(t, node.CodeNoToken, codeOf(t, last))
	require.ErrorContains(t, last, "revoked")
	set(t, admin, "k", "v")
	require.Equal(t, "k", other.one().Value.Key, "a stream with another token continues")
}

func TestTokenFileChangesTakeEffect(t *testing.T) {
	t.Parallel()
	cfg := tokenConfig(t)
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := runInMemory(t, cfg)
		statusAfter := func(text string) int {
			require.NoError(t, os.WriteFile(cfg.TokenFile, []byte(text), 0o600))
			synctest.Sleep(tokenFileRefresh)
			return callWithToken(t.Context(), handlerOf(s), "new", "GET /livez", "").status
		}
		require.Equal(t, http.StatusOK, statusAfter(fmt.Sprintf("new:admin:%x", sha256.Sum256([]byte("new")))))
		stream := streamWithToken(t, s, "new")
		require.Equal(t, http.StatusOK, statusAfter("new:re"), "an invalid file changes nothing")
		require.Empty(t, stream, "the stream has ended")
		require.Equal(t, http.StatusUnauthorized, statusAfter(""))
		require.Contains(t, (<-stream).body, "revoked")
	})
}

func TestDamagedTokenStoreIsRefused(t *testing.T) {
	t.Parallel()
	cfg := tokenConfig(t)
	for _, text := range []string{"", "[{", `[{"name":"a","scope":"root"}]`} {
		cfg.TokenStore = write(t, "tokens.json", text)
		require.ErrorContains(t, cfg.CheckFiles(), "cannot load the API tokens from "+cfg.TokenStore)
	}
}

func TestReloadReplacesTheCertificate(t *testing.T) {
	t.Parallel()
	cfg := config(t, "https://127.0.0.1:0")
	cfg.CertFile, cfg.KeyFile, _ = certificate(t, "old.example")
	s := run(t, cfg)
	cert, key, roots := certificate(t, "new.example")
	allows := func(host string) bool {
		r, w := httptest.NewRequest(http.MethodGet, "https://"+host+"/livez", nil), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer read-secret")
		handlerOf(s).ServeHTTP(w, r)
		return w.Code == http.StatusOK
	}
	cfg.CertFile = cert
	require.ErrorContains(t, s.Reload(cfg), "cannot load the certificate")
	require.True(t, allows("old.example"))
	cfg.KeyFile = key
	require.NoError(t, s.Reload(cfg))
	conn, err := tls.Dial("tcp", addrOf(s).String(), &tls.Config{RootCAs: roots, ServerName: "new.example"})
	require.NoError(t, err)
	conn.Close()
	require.True(t, allows("new.example"))
}

func TestGroupSocketHasItsScope(t *testing.T) {
	t.Parallel()
	for name, want := range map[string][3]int{"none": {401, 401, 401}, "read": {200, 403, 403}, "write": {200, 200, 403}} {
		cfg := tokenConfig(t)
		cfg.GroupSocket, cfg.GroupScope = filepath.Join(t.TempDir(), "app.sock"), name
		run(t, cfg)
		info, err := os.Stat(cfg.GroupSocket)
		require.NoError(t, err)
		require.EqualValues(t, 0o660, info.Mode().Perm())
		status := func(method, path string, header ...string) int {
			return rawOn(t, "unix", cfg.GroupSocket, method, path, "", header...).status
		}
		require.Equal(t, want, [3]int{status("GET", "/v1/state"), status("PUT", "/v1/state/k"), status("GET", tokensPath)}, name)
		require.Equal(t, 200, status("PUT", "/v1/state/k", "Authorization", "Bearer write-secret"))
		require.Equal(t, 401, status("GET", "/v1/state", "Authorization", "Bearer unknown"))
	}
	cfg := tokenConfig(t)
	cfg.Group = "p2pnode-no-such-group"
	require.ErrorContains(t, cfg.CheckFiles(), "no such group")
}
