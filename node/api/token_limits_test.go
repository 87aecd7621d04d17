package api_test

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/consensus"
)

// createOn creates a token through the API, and returns its secret.
func createOn(t *testing.T, s *Server, spec string) string {
	a := callWithToken(t.Context(), handlerOf(s), "admin-secret", "POST "+tokensPath, spec)
	require.Equal(t, http.StatusOK, a.status, a.body)
	return object(t, a.body)["token"].(string)
}

func TestNamedLimitsCloseAllOtherRoutes(t *testing.T) {
	t.Parallel()
	s, err := New(labNode(t, "n1"), tokenConfig(t))
	require.NoError(t, err)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	withoutData := []string{"/livez", "/readyz", "/openapi.json", "/v1/version", "/v1/node"}
	for kind, own := range map[string]string{
		"locks":    `^/v1/(sessions.*|locks|locks/\{name\}|watch/locks)$`,
		"services": `^/v1/(services.*|watch/services|node/services/.*)$`,
	} {
		secret := createOn(t, s, fmt.Sprintf(`{"name":%q,"scope":"write","limits":{%[1]q:["mine"]}}`, kind))
		for path, methods := range objectAt(apiContract().root, "paths") {
			for method := range objectAt(methods) {
				request := strings.ToUpper(method) + " " + regexp.MustCompile(`\{\w+\}`).ReplaceAllString(path, "mine")
				if path == "/v1/watch/locks" {
					request += "?name=mine"
				}
				open := slices.Contains(withoutData, path) || regexp.MustCompile(own).MatchString(path)
				code := callWithToken(ended, handlerOf(s), secret, request, "{}").code()
				require.Equal(t, open, code != node.CodeTokenScope, "%s with %s", request, kind)
			}
		}
	}
}

func TestLockTokenReachesOnlyItsLocksAndSessions(t *testing.T) {
	t.Parallel()
	n, owner := onlyVoter(t)
	ctx, cfg := t.Context(), tokenConfig(t)
	s, err := New(n, cfg)
	require.NoError(t, err)
	secret := createOn(t, s, `{"name":"app","scope":"write","limits":{"locks":["mine"]}}`)
	call := func(format string, args ...any) answer {
		return callWithToken(ctx, handlerOf(s), secret, fmt.Sprintf(format, args...), "")
	}
	foreign, err := owner.OpenSession(ctx, time.Minute)
	require.NoError(t, err)
	_, err = owner.AcquireLock(ctx, foreign.ID, "other", consensus.AcquireOptions{})
	require.NoError(t, err)

	session := object(t, call("POST /v1/sessions?ttl=60s").body)["id"]
	require.Contains(t, call("PUT /v1/locks/mine?session=%s", session).body, `"granted":true`)
	for _, request := range []string{
		"PUT /v1/locks/other?session=1", "DELETE /v1/locks/other?session=1", "GET /v1/locks/other", "GET /v1/watch/locks?name=other",
		"GET /v1/watch/locks",
	} {
		require.Equal(t, node.CodeTokenScope, call("%s", request).code(), request)
	}
	listed := call("GET /v1/locks?consistent=true").body
	require.Contains(t, listed, "mine")
	require.NotContains(t, listed, "other")

	require.Equal(t, node.CodeNoSession, call("POST /v1/sessions/%s/renew", foreign.ID).code())
	call("DELETE /v1/sessions/%s", foreign.ID)
	still, err := owner.Lock(ctx, "other", true)
	require.NoError(t, err)
	require.True(t, still.Held, "the token has ended the session of another application")

	s, err = New(n, cfg) // as after a restart
	require.NoError(t, err)
	require.Equal(t, session, object(t, call("POST /v1/sessions/%s/renew", session).body)["id"])
	require.Contains(t, call("DELETE /v1/locks/mine?session=%s", session).body, `"held":false`)
	require.Equal(t, http.StatusOK, call("DELETE /v1/sessions/%s", session).status)
	require.Equal(t, node.CodeNoSession, call("POST /v1/sessions/%s/renew", session).code())
}

func TestServiceTokenReachesOnlyItsServices(t *testing.T) {
	t.Parallel()
	n, _, _ := realNode(t)
	s, err := New(n, tokenConfig(t))
	require.NoError(t, err)
	secret := createOn(t, s, `{"name":"app","scope":"write","prefix":"app/","limits":{"services":["web"]}}`)
	const instances = " /v1/node/services/"
	require.Equal(t, http.StatusOK, callWithToken(t.Context(), handlerOf(s), "write-secret", "PUT"+instances+"db", `{"port":1}`).status)
	for _, c := range []struct {
		request, body string
		status        int
	}{
		{"PUT" + instances + "web", `{"port":80,"check_ttl":"1m"}`, 200},
		{"PUT" + instances + "second", `{"name":"web","port":81}`, 200},
		{"PUT" + instances + "web/check", "", 200},
		{"PUT" + instances + "second/maintenance", `{"enabled":true}`, 200},
		{"DELETE" + instances + "second", "", 200},
		{"PUT /v1/state/app/k", "v", 200},
		{"PUT /v1/state/k", "v", 403},
		{"PUT" + instances + "new", `{"port":80}`, 403},
		{"PUT" + instances + "web", `{"name":"db","port":80}`, 403},
		{"PUT" + instances + "db", `{"name":"web","port":80}`, 403}, // would replace the other service's instance
		{"PUT" + instances + "db/check", "", 403},
		{"PUT" + instances + "db/maintenance", `{"enabled":true}`, 403},
		{"DELETE" + instances + "db", "", 403},
		{"GET /v1/services/db", "", 403},
		{"GET /v1/watch/services?name=db", "", 403},
	} {
		a := callWithToken(t.Context(), handlerOf(s), secret, c.request, c.body)
		require.Equal(t, c.status, a.status, "%s: %s", c.request, a.body)
	}
	total := func(secret string) any {
		return object(t, callWithToken(t.Context(), handlerOf(s), secret, "GET /v1/services", "").body)["total"]
	}
	require.Eventually(t, func() bool { return total("read-secret") == jsonNumber("2") }, time.Minute, 10*time.Millisecond)
	require.Equal(t, jsonNumber("1"), total(secret))
}

func TestTokenExpires(t *testing.T) {
	t.Parallel()
	cfg := tokenConfig(t)
	synctest.Test(t, func(t *testing.T) {
		s, err := New(idleNode, cfg)
		require.NoError(t, err)
		const spec = `{"name":"temp","scope":"admin","expires_seconds":3600}`
		secret := createOn(t, s, spec)
		s, err = New(idleNode, cfg) // as after a restart
		require.NoError(t, err)

		time.Sleep(59 * time.Minute)
		began := time.Now()
		require.Contains(t, (<-streamWithToken(t, s, secret)).body, "expired")
		require.Equal(t, time.Minute, time.Since(began))
		refused := callWithToken(t.Context(), handlerOf(s), secret, "GET /livez", "").problem(t)
		require.Equal(t, node.CodeNoToken, refused.Code)
		require.Contains(t, refused.Detail, "token temp has expired")

		renewed := createOn(t, s, spec)
		require.Equal(t, http.StatusOK, callWithToken(t.Context(), handlerOf(s), renewed, "GET /livez", "").status)
		listed := callWithToken(t.Context(), handlerOf(s), "admin-secret", "GET "+tokensPath, "")
		require.Equal(t, 1, strings.Count(listed.body, `"temp"`))
	})
}

func TestExpiryEndsStreams(t *testing.T) {
	t.Parallel()
	s := run(t, tokenConfig(t))
	client, err := NewClient(s.Addr())
	require.NoError(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	created, err := client.WithToken("admin-secret").CreateToken(ctx, TokenSpec{Name: "app", Scope: "read", ExpiresSeconds: 1})
	require.NoError(t, err)
	var last error
	for _, err := range client.WithToken(created.Secret).WatchState(ctx, WatchOptions{}) {
		last = err
	}
	require.Equal(t, node.CodeNoToken, codeOf(t, last))
	require.ErrorContains(t, last, "has expired")
}

func TestTokenCreatesNoneThatOutlivesIt(t *testing.T) {
	t.Parallel()
	s, err := New(idleNode, tokenConfig(t))
	require.NoError(t, err)
	secret := createOn(t, s, `{"name":"temp","scope":"admin","expires_seconds":86400}`)
	create := func(expiry string) answer {
		return callWithToken(t.Context(), handlerOf(s), secret, "POST "+tokensPath, `{"name":"app","scope":"read"`+expiry+`}`)
	}
	require.Equal(t, node.CodeTokenScope, create("").code())
	require.Equal(t, node.CodeTokenScope, create(`,"expires_seconds":90000`).code())
	require.Equal(t, http.StatusOK, create(`,"expires_seconds":60`).status)
}

func TestDiagnosticsShowSettingsOnlyToAnAdmin(t *testing.T) {
	t.Parallel()
	cfg := tokenConfig(t)
	cfg.Process.Describe = func() (map[string]string, []LogRecord) { return map[string]string{"node.name": "a"}, []LogRecord{} }
	s, err := New(labNode(t, "n1"), cfg)
	require.NoError(t, err)
	for scope, settings := range map[string]int{"read": 0, "write": 0, "admin": 1} {
		secret := createOn(t, s, fmt.Sprintf(`{"name":"as-%s","scope":%[1]q}`, scope))
		a := callWithToken(t.Context(), handlerOf(s), secret, "GET "+debugPath, "")
		require.Len(t, object(t, a.body)["settings"], settings, scope)
	}
}
