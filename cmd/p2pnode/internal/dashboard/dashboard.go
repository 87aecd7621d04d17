// Package dashboard serves the web page of `p2pnode ui`.
//
// The server runs in the command's process and is an ordinary client of the nodes' HTTP API. It queries a node only while a page
// holds an event stream open. The page itself is the directory web, which needs no build step.
package dashboard

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

//go:embed web/*.html web/*.css web/*.js web/*.svg web/vendor/*.js web/vendor/LICENSES
var embedded embed.FS

// Config selects what the dashboard shows. Exactly one of Client and Testnet must be set.
type Config struct {
	Client  *api.Client      // the only node
	Testnet *testnet.Options // a testnet, whose nodes are all shown
	Node    string           // the testnet node whose view the page shows first; "" means n1
	Write   bool             // allow the actions of POST /ui/api/actions
}

// Server is the dashboard's HTTP handler. It is safe for concurrent use.
type Server struct {
	cfg     Config
	access  access
	handler http.Handler
	streams chan struct{} // one element for each open stream
	sims    chan struct{} // one element while a simulation runs

	mu    sync.Mutex
	acted chan struct{} // closed and replaced after each action, so that streams refresh at once
}

// New returns a server. It starts nothing.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg, streams: make(chan struct{}, maxStreams), sims: make(chan struct{}, 1), acted: make(chan struct{})}
	page, err := fs.Sub(embedded, "web")
	if err != nil {
		panic(err) // the path is a valid constant
	}
	private := http.NewServeMux()
	private.HandleFunc("GET /ui/api/session", s.session)
	private.HandleFunc("GET /ui/api/stream", s.stream)
	private.HandleFunc("GET /ui/api/keys", read(s, listKeys))
	private.HandleFunc("GET /ui/api/key", read(s, keyHistory))
	private.HandleFunc("GET /ui/api/link", read(s, topicLink))
	private.HandleFunc("GET /ui/api/sim", s.simulate)
	private.HandleFunc("POST /ui/api/actions", s.act)

	mux := http.NewServeMux()
	mux.Handle("/{$}", http.RedirectHandler("/ui/", http.StatusFound))
	mux.Handle("/ui/", http.StripPrefix("/ui/", http.FileServerFS(page))) // public: these files hold no data
	mux.HandleFunc("POST /ui/api/login", s.access.login)
	mux.Handle("/ui/api/", s.access.require(private))
	s.handler = guard(mux)
	return s
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.handler.ServeHTTP(w, r) }

// Link returns a URL for the server at addr. It admits one browser, within CodeLifetime.
func (s *Server) Link(addr net.Addr) string {
	return "http://" + addr.String() + "/ui/#code=" + s.access.newCode(time.Now())
}

// Serve handles requests on l until ctx ends, and then closes all connections.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	server := &http.Server{
		Handler: s, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		BaseContext: func(net.Listener) context.Context { return ctx },
	}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// session tells the page what it may offer, and which node to show: the one in its URL, if the testnet has it.
func (s *Server) session(w http.ResponseWriter, r *http.Request) {
	name := r.URL.Query().Get("node")
	if _, release, err := s.client(name, ""); err != nil {
		name = ""
	} else {
		release()
	}
	writeJSON(w, http.StatusOK, map[string]any{"write": s.cfg.Write, "testnet": s.cfg.Testnet != nil, "node": s.nodeName(name)})
}

// topicLink returns what `p2pnode link` prints. It gives up early, because
// a late answer would replace the clipboard unexpectedly.
func topicLink(ctx context.Context, c *api.Client, q url.Values) (api.Link, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	link, err := c.Link(ctx, q.Get("topic"))
	if err != nil {
		return api.Link{}, err
	}
	return link, nil
}

// nodeName returns the testnet node that a request means by name, or "" outside a testnet.
func (s *Server) nodeName(name string) string {
	switch {
	case s.cfg.Testnet == nil:
		return ""
	case name != "":
		return name
	case s.cfg.Node != "":
		return s.cfg.Node
	}
	return "n1"
}

// client returns a client for a topic of the named node. The caller must call release.
func (s *Server) client(name, topic string) (c *api.Client, release func(), err error) {
	if s.cfg.Testnet == nil {
		if topic == "" {
			return s.cfg.Client, func() {}, nil
		}
		return s.cfg.Client.WithTopic(topic), func() {}, nil
	}
	_, addr, err := testnet.Locate(*s.cfg.Testnet, s.cfg.Testnet.Name+"/"+s.nodeName(name)) // name cannot select another testnet
	if err != nil {
		return nil, nil, err
	}
	if c, err = api.NewClient(addr); err != nil {
		return nil, nil, err
	}
	return c.WithTopic(topic), c.Close, nil
}

// failure is an error as the page shows it.
type failure struct {
	Detail string `json:"detail"`
	Hint   string `json:"hint,omitempty"`
}

func failureOf(err error) failure {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return failure{e.Detail, e.Hint}
	}
	if e, ok := errors.AsType[*node.Error](err); ok {
		return failure{e.Detail, e.Hint}
	}
	if _, ok := errors.AsType[*api.UnreachableError](err); ok {
		return failure{Detail: "the node is not running"}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return failure{Detail: "the node did not answer in time"}
	}
	return failure{Detail: err.Error()}
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // it fails only if the browser is gone
}

// maxBody bounds a request body. It fits a value of 64 KiB in which JSON escapes every byte.
const maxBody = 512 << 10

// readJSON decodes the request body into v. If that fails, it sends the error and returns false.
func readJSON(w http.ResponseWriter, r *http.Request, v any) bool {
	dec := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBody))
	dec.DisallowUnknownFields()
	err := dec.Decode(v)
	if err != nil {
		writeJSON(w, http.StatusBadRequest, failure{Detail: "invalid request: " + err.Error()})
	}
	return err == nil
}
