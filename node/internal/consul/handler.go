// Package consul serves services and keys through Consul's HTTP API, so that Consul's clients work unchanged.
// Package api owns the listener and checks tokens.
package consul

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/vivaldi"
)

// transferTimeout is how long a client may take to send a body or to read a response. Guess.
const transferTimeout = time.Minute

// ErrStopping is the answer of a node that is leaving its network.
var ErrStopping = errors.New("the node is stopping")

// Source provides the catalog. Its errors are answered with status 503.
type Source interface {
	Catalog() (*service.Catalog, error)
	// Wait blocks while the catalog has the given index.
	Wait(ctx context.Context, index uint64) (*service.Catalog, error)
}

// Subject is the kind of data that a request uses.
type Subject int

// The subjects.
const (
	Everything Subject = iota // the whole catalog, or the whole node
	Nothing                   // only what identifies this node
	Service                   // the service Need.Name
	Keys                      // the keys that begin with Need.Name
)

// Need is what a request must be allowed to do.
type Need struct {
	Write bool
	Of    Subject
	Name  string
}

// Config configures a Handler. Its functions must be safe for concurrent use.
type Config struct {
	Source      Source
	Datacenter  string
	Coordinates func(context.Context) (map[peer.ID]vivaldi.Coordinate, error)
	// Permit returns an error unless the sender of a request may do what it needs.
	Permit func(*http.Request, Need) error

	Topic       *replica.Topic // needed only with KeyPrefixes
	KeyPrefixes []string       // of the visible keys; "/" is all
	Registry    Registry       // nil refuses registrations

	IgnoreConsistent bool // the parameter consistent is accepted, and has no effect
}

// Handler serves the routes. A blocking query whose context is cancelled fails with status 503 and the cause.
type Handler struct {
	cfg      Config
	mux      *http.ServeMux
	keys     *keys
	critical criticalTimes
}

// New returns a Handler. It starts nothing: call Run.
func New(cfg Config) *Handler {
	h := &Handler{cfg: cfg, mux: http.NewServeMux(), keys: newKeys(cfg.Topic, cfg.KeyPrefixes)}
	for _, route := range routes {
		h.mux.Handle("GET "+route.path, fallible(func(w http.ResponseWriter, r *http.Request) error { return h.read(w, r, route) }))
	}
	for _, route := range writeRoutes {
		h.mux.Handle("GET "+route.path, fallible(unsupported)) // old clients deregister with GET, which is no lookup of an ID
		h.mux.Handle("PUT "+route.path, fallible(func(w http.ResponseWriter, r *http.Request) error { return h.write(w, r, route) }))
	}
	h.mux.Handle("/", fallible(unsupported))
	return h
}

// Run follows the keys and removes the instances that stay critical, until ctx ends. Call it once.
func (h *Handler) Run(ctx context.Context) {
	var tasks sync.WaitGroup
	tasks.Go(func() { h.keys.run(ctx) })
	tasks.Go(func() { h.removeCritical(ctx) })
	tasks.Wait()
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if isRead(r) && strings.HasPrefix(r.URL.Path, kvPath) { // the mux would redirect a key with // or .. to another key
		fallible(h.getKeys).ServeHTTP(w, r)
		return
	}
	h.mux.ServeHTTP(w, r)
}

func isRead(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

func (h *Handler) permit(r *http.Request, need Need) error {
	if err := h.cfg.Permit(r, need); err != nil {
		return refuse(http.StatusForbidden, "Permission denied: %v", err)
	}
	return nil
}

// read serves a route of the catalog.
func (h *Handler) read(w http.ResponseWriter, r *http.Request, route route) error {
	q, err := h.parseQuery(r, route.filters)
	if err != nil {
		return err
	}
	if err := h.permit(r, route.need(q)); err != nil {
		return err
	}
	v := view{query: q, datacenter: h.cfg.Datacenter}
	if v.catalog, err = h.await(r.Context(), q); err != nil {
		return unavailable(err)
	}
	v.catalog = v.catalog.Shared()
	if self := v.catalog.Self(); self != nil && self.Status == "left" { // clients fail if their agent's node is missing
		return unavailable(ErrStopping)
	}
	if q.near != "" || route.path == coordinatesPath {
		if v.coordinates, err = h.coordinates(r.Context()); err != nil {
			return unavailable(err)
		}
	}
	setIndex(w, q.indexIn(v.catalog), v.catalog.StaleSince())
	q.send(w, route.answer(v))
	return nil
}

// await returns the catalog once the result's index differs from the query's, or when the query's time is over. An index from another
// node or from before a restart does not block, even if it is higher.
func (h *Handler) await(ctx context.Context, q query) (*service.Catalog, error) {
	waiting, cancel := q.withWait(ctx)
	defer cancel()
	catalog, err := h.cfg.Source.Catalog()
	for err == nil && waiting.Err() == nil && q.indexIn(catalog) == q.index {
		catalog, err = h.cfg.Source.Wait(waiting, catalog.Index())
	}
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case waiting.Err() != nil:
		return h.cfg.Source.Catalog()
	}
	return catalog, err
}

// setIndex begins the response to a read. staleSince is zero unless the node is cut off.
func setIndex(w http.ResponseWriter, index uint64, staleSince time.Time) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(transferTimeout)) // fails only without a connection
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("X-Consul-Index", strconv.FormatUint(index, 10))
	w.Header().Set("X-Consul-KnownLeader", "true")
	w.Header().Set("X-Consul-LastContact", "0")
	if !staleSince.IsZero() {
		w.Header().Set("X-Consul-LastContact", strconv.FormatInt(time.Since(staleSince).Milliseconds(), 10))
	}
}

// withStatus is a result whose status need not be 200.
type withStatus struct {
	status int
	result any
}

// send writes a result as JSON.
func (q *query) send(w http.ResponseWriter, result any) {
	w.Header().Set("Content-Type", "application/json")
	if r, ok := result.(withStatus); ok {
		w.WriteHeader(r.status)
		result = r.result
	}
	out := json.NewEncoder(w)
	if q.pretty {
		out.SetIndent("", "    ")
	}
	_ = out.Encode(result) // fails only if the client is gone
}
