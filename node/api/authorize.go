package api

// This file authenticates requests, and serves those that the sender is authorized to make.

import (
	"context"
	"net"
	"net/http"
	"strings"

	"github.com/p2pnode/p2pnode/node"
)

// ownerRights are those of the node's own socket, which only its user can open.
var ownerRights = rights{scope: scopeAdmin}

// authorize wraps mux so that it serves only permitted requests. A request without a token has the rights of its listener.
func (s *Server) authorize(mux *http.ServeMux, listener rights) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, have := r.Context(), listener
		secret, bearer := bearerToken(r)
		// The owner's socket ignores hand-made tokens, which commands may send because they are configured for another node.
		if listener == ownerRights && !strings.HasPrefix(secret, secretPrefix) {
			bearer = false
		}
		if bearer {
			var end func()
			ctx, have, end = s.tokens.begin(ctx, secret)
			defer end()
		}
		if have.expired {
			reject(w, r, problem(node.CodeNoToken, have.holder+" has expired", "create it again with 'p2pnode token create'"))
			return
		}
		if have.scope == 0 {
			reject(w, r, noToken(secret))
			return
		}
		if conn, ok := ctx.Value(connKey).(net.Conn); ok && bearer {
			s.strangers.Release(conn)
		}
		if have != ownerRights {
			if _, pattern := mux.Handler(r); pattern != "" { // without a route, mux only reports that
				if refusal := have.check(pattern, r); refusal != nil {
					reject(w, r, refusal)
					return
				}
			}
		}
		allowed := r.WithContext(context.WithValue(withActor(ctx, r, have), rightsKey, have))
		defer func() { r.Pattern = allowed.Pattern }() // for the metrics
		if refusal := refuseCondition(r); refusal != nil {
			writeProblem(w, r, refusal)
			return
		}
		s.setContactHeader(w, r)
		mux.ServeHTTP(w, allowed)
	})
}

// bearerToken returns the token of r, and reports whether r uses the scheme Bearer.
func bearerToken(r *http.Request) (string, bool) {
	scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	return strings.TrimSpace(secret), strings.EqualFold(scheme, "Bearer")
}

// noToken is the error for a request whose token is missing or unknown.
func noToken(secret string) *Error {
	hint := "create one on the node with 'p2pnode token create NAME >FILE', and set P2PNODE_TOKEN_FILE to that file"
	if _, err := parseToken(secret); err == nil {
		hint = "the request carries a line of api.token_file: send the token itself, not its hash"
	} else if secret != "" {
		hint = "the token is mistyped, revoked or from another node: see 'p2pnode token ls' on this one"
	}
	return problem(node.CodeNoToken, "the request has no valid token", hint)
}
