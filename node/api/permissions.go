package api

// This file decides which requests a token or a socket allows.

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2/queryparam"

	"github.com/p2pnode/p2pnode/node"
)

// scope is a level of access. Each includes the lower ones, and 0 allows nothing.
type scope int

const (
	scopeRead scope = iota + 1
	scopeWrite
	scopeAdmin
)

// scopes are the names of the scopes, lowest first.
var scopes = [...]string{"read", "write", "admin"}

func (s scope) String() string { return scopes[s-1] }

// scopeNamed returns the scope with the name, or 0.
func scopeNamed(name string) scope { return scope(slices.Index(scopes[:], name) + 1) }

// keySource is the part of a request that is compared with a token's limits.
type keySource int

const (
	allKeys     keySource = iota // none: the route is closed to tokens with limits
	noKeys                       // none: the route reveals and changes no data
	keyInPath                    // the path's {key...}
	keysInQuery                  // the parameter prefix
	keysInBody                   // the handler calls checkKeys
	ofServices                   // the handler calls checkService, or omits what the token may not use
	ofLocks                      // likewise with checkLock
)

// permission is what a route requires.
type permission struct {
	scope scope
	keys  keySource
}

// permissions holds the permission of each route, by its pattern. A route that is missing requires scopeAdmin.
var permissions = byRoute(map[permission][]string{
	{scopeRead, noKeys}:       {"GET /livez", "GET /readyz", "GET /openapi.json", "GET /v1/version", "GET /v1/node"},
	{scopeRead, keyInPath}:    {"GET /v1/state/{key...}", "GET /v1/proof/{key...}"},
	{scopeRead, keysInQuery}:  {"GET /v1/state", "GET /v1/watch/state", "GET /v1/history", "GET /v1/history/revert"},
	{scopeWrite, keyInPath}:   {"PUT /v1/state/{key...}", "DELETE /v1/state/{key...}"},
	{scopeWrite, keysInQuery}: {"DELETE /v1/state"},
	{scopeWrite, keysInBody}:  {"POST /v1/txn"},
	{scopeRead, ofServices}:   {"GET /v1/services", "GET /v1/services/{name}", "GET /v1/watch/services"},
	{scopeRead, ofLocks}:      {"GET /v1/locks", "GET /v1/locks/{name}", "GET /v1/watch/locks"},
	{scopeWrite, ofServices}: {
		"PUT /v1/node/services/{id}", "DELETE /v1/node/services/{id}",
		"PUT /v1/node/services/{id}/maintenance", "PUT /v1/node/services/{id}/check",
	},
	{scopeWrite, ofLocks}: {
		"POST /v1/sessions", "POST /v1/sessions/{id}/renew", "DELETE /v1/sessions/{id}",
		"PUT /v1/locks/{name}", "DELETE /v1/locks/{name}",
	},
	{scopeRead, allKeys}: {
		"GET /v1/export", // its prefix selects owners, whose signed state includes all their keys
		"GET /v1/backup", "GET /v1/digest", "GET /v1/topics", "GET /v1/access", "GET /v1/access/log", "GET /v1/link", "GET /v1/sim",
		"GET /metrics", "GET /v1/health", "GET /v1/status", "GET /v1/debug", "GET /v1/handlers",
		"GET /v1/node/tags", "GET /v1/node/log-levels",
		"GET /v1/peers", "GET /v1/netcheck", "GET /v1/coordinates", "GET /v1/rtt",
		"GET /v1/members", "GET /v1/members/{id}", "GET /v1/watch/members", "GET /v1/events",
		"GET /v1/aggregates", "GET /v1/aggregates/{name}", "GET /v1/watch/aggregates/{name}",
		"GET /v1/broadcast", "GET /v1/consumers",
		"GET /v1/mining",
		"GET /v1/jobs", "GET /v1/jobs/{id}", "GET /v1/jobs/{id}/events", "GET /v1/jobs/{id}/results", "GET /v1/workers",
		"GET /v1/consensus",
		"GET /v1/rings", "GET /v1/rings/{name}", "GET /v1/rings/{name}/keys/{key...}", "GET /v1/watch/rings/{name}",
	},
	{scopeWrite, allKeys}: {
		"PATCH /v1/node/tags", "POST /v1/netcheck", "POST /v1/peers/{id}/ping", "POST /v1/queries/{name}",
		"PUT /v1/aggregates/{name}", "DELETE /v1/aggregates/{name}",
		"POST /v1/broadcast/{name}", "PUT /v1/consumers/{name}", "DELETE /v1/consumers/{name}", "POST /v1/consumers/{name}/ack",
		"POST /v1/jobs", "POST /v1/jobs/{id}/cancel", "POST /v1/jobs/{id}/retry", "DELETE /v1/jobs/{id}",
		"PUT /v1/mining",
		"PUT /v1/rings/{name}/self", "DELETE /v1/rings/{name}/self", "POST /v1/rings/{name}/ready",
		"PUT /v1/node/maintenance",
	},
	{scopeAdmin, allKeys}: {
		"POST /v1/stop", "POST /v1/reload", "PATCH /v1/node/log-levels", "POST /v1/import", "POST /v1/restore",
		"POST /v1/access", "POST /v1/access/remove", "POST /v1/access/secret",
		"POST /v1/access/invites", "DELETE /v1/access/invites/{id}",
		"GET /v1/config", "GET /v1/tokens", "POST /v1/tokens", "DELETE /v1/tokens/{name}",
		"POST /v1/peers", "DELETE /v1/peers/{id}", "PUT /v1/topics/{topic}", "DELETE /v1/topics/{topic}",
		"POST /v1/jobs/{id}/pause", "POST /v1/jobs/{id}/drain", "POST /v1/jobs/{id}/refuse", "POST /v1/jobs/{id}/resume",
		"PUT /v1/consensus/voters/{peer}", "DELETE /v1/consensus/voters/{peer}",
		"POST /v1/consensus/reset", "POST /v1/consensus/recover", "POST /v1/locks/{name}/break",
	},
})

func byRoute(groups map[permission][]string) map[string]permission {
	all := map[string]permission{}
	for p, routes := range groups {
		for _, route := range routes {
			all[route] = p
		}
	}
	return all
}

// rights are what the sender of a request may do.
type rights struct {
	holder  string // for errors, such as "token ci"
	scope   scope
	expires time.Time // zero for never
	expired bool      // the scope is 0 because the token has expired

	// If prefix or only is set, the rights cover nothing else.
	prefix     string
	only       *TokenLimits
	sessionKey string // see showSession
}

// check returns the reason why r, which matches the route pattern, is not allowed.
func (have rights) check(pattern string, r *http.Request) *Error {
	need, listed := permissions[pattern]
	if !listed {
		need = permission{scopeAdmin, allKeys}
	}
	if have.scope < need.scope {
		return problem(node.CodeTokenScope, fmt.Sprintf("%s has scope %s, but this request needs %s", have.holder, have.scope, need.scope),
			fmt.Sprintf("use a token from 'p2pnode token create NAME --scope %s'", need.scope))
	}
	if !have.limited() {
		return nil
	}
	switch need.keys {
	case noKeys:
		return nil
	case keysInBody:
		if have.prefix != "" {
			return nil
		}
	case ofServices:
		if len(have.limits().Services) > 0 {
			return nil
		}
	case ofLocks:
		if len(have.limits().Locks) > 0 {
			return nil
		}
	case keyInPath:
		_, route, _ := strings.Cut(strings.TrimSuffix(pattern, "{key...}"), " ")
		return have.checkKey(strings.TrimPrefix(r.URL.Path, route))
	case keysInQuery:
		return have.checkKey(queryparam.Get(r.URL.RawQuery, "prefix")) // the handlers' parser, which differs from net/url
	}
	return have.outside(pattern)
}

// checkKey returns an error unless key, which may itself be a prefix, begins with the prefix of the rights.
func (have rights) checkKey(key string) *Error {
	if !have.limited() {
		return nil
	}
	if have.prefix != "" && strings.HasPrefix(key, have.prefix) {
		return nil
	}
	asked := "all keys"
	if key != "" {
		asked = fmt.Sprintf("%q", clip(key))
	}
	refusal := have.outside(asked)
	if have.prefix != "" {
		refusal.Hint = fmt.Sprintf("give a key or a prefix that begins with %q, or use another token", have.prefix)
	}
	return refusal
}

// mayHaveSecret reports whether the request of ctx may learn the network's secret, with which it could join and write any key.
func mayHaveSecret(ctx context.Context) bool {
	have := rightsOf(ctx)
	return have.scope == scopeAdmin && !have.limited()
}

// checkKeys returns an error unless the request of ctx may use all the keys.
func checkKeys(ctx context.Context, keys []string) error {
	have := rightsOf(ctx)
	for _, key := range keys {
		if refusal := have.checkKey(key); refusal != nil {
			return refusal
		}
	}
	return nil
}
