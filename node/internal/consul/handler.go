// Package consul serves the service catalog through the read routes of Consul's HTTP API, so that Consul's clients work unchanged.
// Package api owns the listener and checks tokens.
package consul

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/service"
)

// writeTimeout is how long a client may take to read a response. Guess.
const writeTimeout = time.Minute

// Source provides the catalog. Its errors are answered with status 503.
type Source interface {
	Catalog() (*service.Catalog, error)
	// Wait blocks while the catalog has the given index.
	Wait(ctx context.Context, index uint64) (*service.Catalog, error)
}

// Handler returns the routes. A blocking query whose context is cancelled fails with status 503 and the cause.
func Handler(source Source, datacenter string) http.Handler {
	mux := http.NewServeMux()
	for _, r := range routes {
		mux.Handle("GET "+r.path, handler{r, source, datacenter})
	}
	mux.HandleFunc("/", unsupported)
	return mux
}

// Error sends an error as plain text, which Consul's clients quote in their logs.
func Error(w http.ResponseWriter, status int, text string) { http.Error(w, "p2pnode: "+text, status) }

// unsupported never uses status 404, which clients take for an empty result on routes such as /v1/kv.
func unsupported(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		Error(w, http.StatusMethodNotAllowed, "this Consul API is read-only; change services with 'p2pnode service'")
		return
	}
	text := fmt.Sprintf("the route %.100q is not supported; the supported routes are", r.URL.Path)
	for _, r := range routes {
		text += " " + r.path
	}
	Error(w, http.StatusNotImplemented, text)
}

// handler serves one route.
type handler struct {
	route
	source     Source
	datacenter string
}

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q, err := parseQuery(r, h.filters, h.datacenter)
	if err != nil {
		Error(w, http.StatusBadRequest, err.Error())
		return
	}
	catalog, err := h.await(r.Context(), q)
	if err != nil {
		w.Header().Set("Retry-After", "1")
		Error(w, http.StatusServiceUnavailable, err.Error())
		return
	}
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout)) // fails only without a connection
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("X-Consul-Index", strconv.FormatUint(q.indexIn(catalog), 10))
	w.Header().Set("X-Consul-KnownLeader", "true")
	w.Header().Set("X-Consul-LastContact", "0")
	if since := catalog.StaleSince(); !since.IsZero() {
		w.Header().Set("X-Consul-LastContact", strconv.FormatInt(time.Since(since).Milliseconds(), 10))
	}
	out := json.NewEncoder(w)
	if q.pretty {
		out.SetIndent("", "    ")
	}
	_ = out.Encode(h.answer(view{catalog, q, h.datacenter})) // fails only if the client is gone
}

// await returns the catalog once the result's index differs from the query's, or when the query's time is over. An index from another
// node or from before a restart does not block, even if it is higher.
func (h handler) await(ctx context.Context, q query) (*service.Catalog, error) {
	waiting, cancel := context.WithTimeout(ctx, q.wait+rand.N(q.wait/16+1)) // clients allow for this much jitter
	defer cancel()
	catalog, err := h.source.Catalog()
	for err == nil && waiting.Err() == nil && q.indexIn(catalog) == q.index {
		catalog, err = h.source.Wait(waiting, catalog.Index())
	}
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case waiting.Err() != nil:
		return h.source.Catalog()
	}
	return catalog, err
}
