// This file builds the schemas of an operation at its first request. Those of all operations would take half of a start, and 4 MiB.

package api

import (
	"context"
	"net/http"
	"reflect"
	"sync"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
)

// lazyAPI collects the operations of a server. Each later gets a real API of its own, so that none changes while it serves.
type lazyAPI struct {
	huma.API
	server *Server
	routes *http.ServeMux
}

// noSchemas is the registry of a lazyAPI. The schemas that an operation requests by itself serve only the OpenAPI document.
type noSchemas struct{ huma.Registry }

func (noSchemas) Schema(reflect.Type, bool, string) *huma.Schema { return &huma.Schema{} }

// serveOperations adds all operations, and their description, to routes.
func (s *Server) serveOperations(routes *http.ServeMux) {
	cfg := s.humaConfig()
	cfg.Components.Schemas = noSchemas{cfg.Components.Schemas}
	s.register(&lazyAPI{humago.New(routes, cfg), s, routes})
	routes.Handle("GET /openapi.json", s.atFirstRequest(func(mux *http.ServeMux, api huma.API) {
		s.register(api)
		serveOpenAPI(mux, api)
	}))
}

// atFirstRequest returns a handler that serves a new API, after build has filled it.
func (s *Server) atFirstRequest(build func(*http.ServeMux, huma.API)) http.Handler {
	built := sync.OnceValue(func() http.Handler {
		mux := http.NewServeMux()
		build(mux, humago.New(mux, s.humaConfig()))
		return mux
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { built().ServeHTTP(w, r) })
}

// route replaces huma.Register. If op describes its own body, that is required only if it says so.
func route[I, O any](api huma.API, op huma.Operation, handler func(context.Context, *I) (*O, error)) {
	if lazy, ok := api.(*lazyAPI); ok {
		lazy.routes.Handle(op.Method+" "+op.Path, lazy.server.atFirstRequest(func(_ *http.ServeMux, own huma.API) {
			lazy.server.checkBodies(own)
			route(own, op, handler)
		}))
		return
	}
	if body := op.RequestBody; body != nil {
		defer func(required bool) { body.Required = required }(body.Required)
	}
	huma.Register(api, op, handler)
}
