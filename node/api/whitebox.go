package api

// This file fills in package whitebox, which only this package's tests use.

import (
	"net/http"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
	"github.com/p2pnode/p2pnode/nonce"
)

func init() {
	whitebox.ServerOf = func(s any) whitebox.Server { return s.(*Server).internals() }
	whitebox.ConnOf = func(c any) *apiclient.Conn { return &c.(*Client).conn }
	whitebox.ChangeOf = func(e replica.Event) any { return changeOf(e) }
	whitebox.SumByWorker = func(parts []nonce.Contribution, live []nonce.Worker) any { return sumByWorker(parts, live) }
	whitebox.Encode = encodeResponse
	whitebox.Decode = decode
	whitebox.OpenSocket = openSocket
	whitebox.ResponseSchemas = responseSchemas
	whitebox.ReencodeCursor = func(text string) (string, error) {
		c, err := parseCursor(text)
		return c.String(), err
	}
	whitebox.Scopes = func() map[string]string {
		all := map[string]string{}
		for route, need := range permissions {
			all[route] = need.scope.String()
		}
		return all
	}
}

func (s *Server) internals() whitebox.Server {
	return whitebox.Server{
		Routes: s.routes, Handler: &s.handler, ProbeHandler: &s.probes,
		Listener: &s.listener, ProbeListener: &s.probesOn, ConsulListener: &s.consulOn,
		Schemas: func() huma.Registry {
			api := humago.New(http.NewServeMux(), s.humaConfig())
			s.register(api)
			return api.OpenAPI().Components.Schemas
		},
		Clients: func() (withToken, withoutToken int) {
			s.tokens.mu.Lock()
			defer s.tokens.mu.Unlock()
			return len(s.tokens.requests), s.strangers.Len()
		},
	}
}
