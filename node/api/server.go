package api

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate/callback"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api/internal/connlimit"
	"github.com/p2pnode/p2pnode/node/api/internal/eventcache"
	"github.com/p2pnode/p2pnode/node/internal/p2phost"
)

const (
	// shutdownGrace is how long requests in progress may take once the server stops. A guess: local requests take
	// milliseconds, and waiting ones are cancelled.
	shutdownGrace = 2 * time.Second
	// headerTimeout is how long a client may take to send the request headers.
	headerTimeout = 5 * time.Second
	// refusedTimeout is how long the body of a rejected request is read, which lets the client receive the response.
	refusedTimeout = time.Second
	// maxProbes is the maximum number of concurrent connections to Config.Probes. A probe takes milliseconds, so this
	// mainly bounds idle, unauthenticated connections. A guess.
	maxProbes = 64
	// maxStrangers is the maximum number of TCP connections to the API that have not presented a token yet. A
	// legitimate client presents one within milliseconds. A guess.
	maxStrangers = 256
	// scrapeTimeout is how long a client may take to read a response at Config.Probes. It is Prometheus's default
	// scrape timeout.
	scrapeTimeout = 10 * time.Second
	// idleTimeout is how long an idle connection is kept open.
	idleTimeout = 2 * time.Minute
)

const ofProbes = "metrics.listen" // the node setting that corresponds to Config.Probes

// Config configures a Server.
type Config struct {
	// Listen is unix:PATH, tcp://HOST:PORT with a loopback HOST, or https://HOST:PORT. Port 0 selects a free port. Required.
	Listen string
	// Socket is the path of a Unix socket that is served in addition to a TCP address in Listen. Only the process's user can open it,
	// and needs no token there. If it cannot be created, the server logs a warning. The default "" disables it.
	Socket string
	// GroupSocket is the path of an additional Unix socket that the members of Group can open. Its directory must exist. The default ""
	// disables it. Group is a name or a numeric ID; the default is the process's group.
	GroupSocket, Group string
	// GroupScope is what requests without a token may do on GroupSocket: read, write, or by default none.
	GroupScope string
	// TokenStore is the file in which the server keeps the tokens that Client.CreateToken makes. It need not exist.
	TokenStore string
	// TokenFile is a file of further tokens, with one NAME:SCOPE:SHA256 per line. The scope is read, write or admin. Changes take effect
	// within 5 s. A TCP address requires TokenStore or TokenFile.
	TokenFile string
	// CertFile and KeyFile are the PEM files of the certificate chain and its private key. A renewed certificate is used within a
	// minute. Required for https.
	CertFile, KeyFile string
	// Probes is an additional HOST:PORT that serves /metrics, /livez and /readyz without a token. It holds at most 64 connections
	// and closes the oldest to accept a new one. The default "" disables it.
	Probes string
	// Consul is an additional HOST:PORT or https://HOST:PORT that serves Consul's API. Unless HOST is a loopback
	// address, requests need a token. The default "" disables it. ConsulDatacenter is the name that its clients see; the default is dc1.
	Consul, ConsulDatacenter string
	// ConsulKV are the prefixes of the default topic's keys that its clients can read; "/" is all. The default is none.
	ConsulKV []string
	// ConsulRegister lets its clients register services. ConsulIgnoreConsistent answers their consistent reads from the local copy.
	ConsulRegister, ConsulIgnoreConsistent bool
	// AllowHosts are host names, without a port, that are accepted in the Host header in addition to localhost, loopback addresses
	// and the names in the certificate. Each added name is one that a web page could use for DNS rebinding.
	AllowHosts []string
	// Stop is called for POST /v1/stop. It must ask the node to leave and return immediately. Required.
	Stop func()
	// Process holds the optional operations reload, log levels and diagnostics.
	Process Process
	// Logger receives errors and one debug line per request. Required.
	Logger *slog.Logger
}

// Validate reports every invalid field. It does not read any file.
func (c *Config) Validate() error {
	var faults []error
	if e, err := parseListen(c.Listen); err != nil {
		faults = append(faults, fmt.Errorf("field Listen: %w", err))
	} else if err := c.secured(e); err != nil {
		faults = append(faults, fmt.Errorf("field Listen: %w", err))
	}
	if _, _, err := net.SplitHostPort(c.Probes); c.Probes != "" && err != nil {
		faults = append(faults, fmt.Errorf("field Probes: %w", &ListenError{Of: ofProbes, Addr: c.Probes, Detail: "is not HOST:PORT", Hint: "write 127.0.0.1:4749"}))
	}
	if !slices.Contains([]string{"", "none", "read", "write"}, c.GroupScope) {
		faults = append(faults, fmt.Errorf("field GroupScope: %q is not none, read or write", c.GroupScope))
	}
	if err := c.checkConsul(); err != nil {
		faults = append(faults, fmt.Errorf("field Consul: %w", err))
	}
	if c.Stop == nil {
		faults = append(faults, errors.New("field Stop is nil"))
	}
	if c.Logger == nil {
		faults = append(faults, errors.New("field Logger is nil"))
	}
	return errors.Join(faults...)
}

// CheckFiles checks Listen and reads the tokens and the certificate that it needs, as New would.
func (c *Config) CheckFiles() error {
	listen, err := parseListen(c.Listen)
	if err == nil {
		err = c.secured(listen)
	}
	if err == nil {
		_, err = c.groupID()
	}
	if err != nil {
		return err
	}
	return (&Server{cfg: *c, listen: listen}).readFiles()
}

// secured returns an error if c lacks the security settings that serving at e requires.
func (c *Config) secured(e endpoint) error {
	missing := func(detail, hint string) error { return &ListenError{Addr: c.Listen, Detail: detail, Hint: hint} }
	switch {
	case e.Network == "unix":
		return nil
	case !e.TLS && !e.Loopback():
		return missing("other machines could reach it, and the traffic would not be encrypted", "use unix:PATH, tcp://127.0.0.1:PORT, or https:// with a certificate")
	case c.TokenFile == "" && c.TokenStore == "":
		return missing("a TCP address requires tokens", "set api.token_file to a file of tokens")
	case e.TLS && (c.CertFile == "" || c.KeyFile == ""):
		return missing("https requires a certificate", "set api.tls_cert and api.tls_key to its PEM files")
	}
	return nil
}

// Server serves the API of one node.
type Server struct {
	logQueue  *callback.Queue // of cfg.Logger
	node      *node.Node
	cfg       Config
	listen    endpoint
	tokens    tokenSet
	cert      atomic.Pointer[p2phost.Certificate] // nil without TLS
	routes    *http.ServeMux
	handler   http.Handler // of Config.Listen
	probes    http.Handler
	metrics   *metrics
	strangers connlimit.Set // TCP connections that have not sent a valid token yet
	bodies    *bodyMemory
	submitted submissions
	encoded   eventcache.Cache
	netcheck  atomic.Pointer[node.Netcheck] // result of the last netcheck, or nil

	roundTrips roundTrips

	closing chan struct{}  // closed when the server stops, which ends streams and waits
	active  sync.WaitGroup // requests in progress, and their pings

	reloading sync.Mutex // serializes the reading of files, and guards tokenFile
	tokenFile string

	mu       sync.Mutex // guards the listeners
	listener net.Listener
	probesOn net.Listener            // nil without Config.Probes
	consulOn net.Listener            // nil without Config.Consul
	sockets  map[net.Listener]rights // Config.Socket and Config.GroupSocket
}

// New returns a server for n. It does not listen or start any goroutine; see Listen and Serve.
func New(n *node.Node, cfg Config) (*Server, error) {
	if n == nil {
		return nil, errors.New("the node is nil")
	}
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("api config: %w", err)
	}
	listen, err := parseListen(cfg.Listen)
	if err != nil {
		return nil, err
	}
	cfg.AllowHosts = slices.Clone(cfg.AllowHosts)
	for i, host := range cfg.AllowHosts {
		cfg.AllowHosts[i] = strings.ToLower(strings.Trim(host, "[]"))
	}
	var logQueue *callback.Queue
	cfg.Logger, logQueue = callback.QueueLog(cfg.Logger)
	s := &Server{
		logQueue:  logQueue,
		node:      n,
		cfg:       cfg,
		listen:    listen,
		metrics:   newMetrics(n),
		strangers: connlimit.Set{Limit: maxStrangers},
		closing:   make(chan struct{}),
	}
	s.bodies = newBodyMemory(n.Replica().MaxMemory())
	if err := s.readFiles(); err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", s.metrics.handler(cfg.Logger, 0))
	s.serveOperations(mux)
	open := http.NewServeMux()
	open.Handle("GET /metrics", s.metrics.handler(cfg.Logger, maxScrapes))
	open.Handle("/", mux)
	var withoutToken rights
	if listen.Network == "unix" {
		withoutToken = ownerRights
	}
	s.routes = mux
	s.handler, s.probes = s.handlerFor(withoutToken), s.guard(open, refuseAllButProbes)
	return s, nil
}

// handlerFor returns the handler of a listener on which requests without a token have the given rights.
func (s *Server) handlerFor(listener rights) http.Handler {
	return s.guard(watchBodies(s.authorize(s.routes, listener)), s.refuse)
}

// Listen opens the listeners, so that the caller can detect an unusable address before it starts anything else. Serve calls
// Listen if it has not been called.
func (s *Server) Listen() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listener != nil {
		return nil
	}
	l, err := listenOn(s.listen, s.cfg.Listen)
	if err != nil {
		return err
	}
	if s.cfg.Probes != "" {
		if s.probesOn, err = listenOn(endpoint{Network: "tcp", Address: s.cfg.Probes}, s.cfg.Probes); err != nil {
			if e := (*ListenError)(nil); errors.As(err, &e) {
				e.Of = ofProbes
			}
			return errors.Join(err, l.Close())
		}
	}
	if err := cmp.Or(s.openSockets(), s.openConsul()); err != nil {
		return errors.Join(err, l.Close(), s.closeListeners())
	}
	s.listener = l
	return nil
}

// openSockets opens the additional Unix sockets.
func (s *Server) openSockets() error {
	s.sockets = map[net.Listener]rights{}
	if path := s.cfg.Socket; path != "" && s.listen.Network != "unix" {
		if l, err := openSocket("unix:"+path, path, restrictSocket); err != nil { // some file systems have no sockets
			s.cfg.Logger.Warn("the API has no Unix socket, so commands need --api and a token", "error", err)
		} else {
			s.sockets[l] = ownerRights
		}
	}
	if s.cfg.GroupSocket != "" {
		l, err := s.cfg.openGroupSocket()
		if err != nil {
			return err
		}
		s.sockets[l] = rights{holder: "the group's socket", scope: scopeNamed(s.cfg.GroupScope)}
	}
	return nil
}

// Addr returns the address that the server listens on, in the form that NewClient accepts. Before Listen, it returns
// Config.Listen.
func (s *Server) Addr() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listener == nil || s.listen.Network == "unix" {
		return s.cfg.Listen
	}
	return (endpoint{Network: "tcp", Address: s.listener.Addr().String(), TLS: s.listen.TLS}).URL()
}

// Serve handles requests until ctx ends. It then ends the streams, gives requests in progress up to 2 s to finish, closes the
// listeners and returns nil. It must be called at most once.
func (s *Server) Serve(ctx context.Context) error {
	defer s.logQueue.Flush()
	if err := s.Listen(); err != nil {
		return err
	}
	requests, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var following sync.WaitGroup
	defer following.Wait()
	defer cancel()
	if s.usesTokenFile() {
		following.Go(func() { s.followTokenFile(requests) })
	}
	main := s.server(requests, s.handler)
	if s.listen.Network != "unix" {
		main.ConnState = s.strangers.Track
	}
	servers := []*http.Server{main}
	served := make(chan error, 3+len(s.sockets))
	go func() { served <- s.serveOn(main, s.listener, s.listen.TLS) }()
	for l, withoutToken := range s.sockets {
		server := s.server(requests, s.handlerFor(withoutToken))
		servers = append(servers, server)
		go func() { served <- server.Serve(l) }()
	}
	if s.probesOn != nil {
		probes := s.server(requests, s.probes)
		probes.ReadTimeout = headerTimeout // no probe request has a body
		probes.WriteTimeout = scrapeTimeout
		probes.SetKeepAlivesEnabled(false) // free the connection slot after each response
		probes.ConnState = (&connlimit.Set{Limit: maxProbes}).Track
		servers = append(servers, probes)
		go func() { served <- probes.Serve(s.probesOn) }()
	}
	if s.consulOn != nil {
		routes := s.consulRoutes()
		following.Go(func() { routes.Run(requests) })
		server := s.consulServer(requests, routes)
		servers = append(servers, server)
		go func() { served <- s.serveOn(server, s.consulOn, s.cfg.consulEndpoint().TLS) }()
	}

	ended := 0
	var err error
	select {
	case err = <-served: // a listener failed
		ended++
	case <-ctx.Done():
	}
	close(s.closing)
	s.strangers.CloseAll()
	grace, stop := context.WithTimeout(requests, shutdownGrace)
	defer stop()
	for _, server := range servers {
		if shutdownErr := server.Shutdown(grace); shutdownErr != nil {
			cancel()
			server.Close()
		}
	}
	s.active.Wait()
	for ; ended < len(servers); ended++ {
		err = cmp.Or(err, <-served)
	}
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("api on %s: %w", s.cfg.Listen, err)
}

func (s *Server) server(requests context.Context, handler http.Handler) *http.Server {
	return &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: headerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    32 << 10,
		ErrorLog:          slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelDebug),
		BaseContext:       func(net.Listener) context.Context { return requests },
		ConnContext:       connContext,
		HTTP2:             http2Windows(),
	}
}

func (s *Server) serveOn(server *http.Server, l net.Listener, encrypted bool) error {
	if !encrypted {
		return server.Serve(l)
	}
	server.TLSConfig = &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.cert.Load().Current(), nil }}
	return server.ServeTLS(l, "", "")
}

// Close closes the listeners of a server on which Serve was never called. Otherwise Serve closes them.
func (s *Server) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closeListeners()
}

func (s *Server) closeListeners() (err error) {
	for l := range s.sockets {
		err = errors.Join(err, l.Close())
	}
	for _, l := range []net.Listener{s.listener, s.probesOn, s.consulOn} {
		if l != nil {
			err = errors.Join(err, l.Close())
		}
	}
	return err
}

// humaConfig returns huma's configuration: JSON only, no docs page (it loads third-party scripts), and no $schema
// links.
func (s *Server) humaConfig() huma.Config {
	cfg := huma.DefaultConfig("p2pnode", s.node.Info().Version)
	cfg.DocsPath = ""
	cfg.SchemasPath = ""
	cfg.OpenAPIPath = "" // huma would build the document without synchronization; see serveOpenAPI
	cfg.CreateHooks = nil
	format := huma.Format{Marshal: encodeResponse, Unmarshal: huma.DefaultJSONFormat.Unmarshal}
	cfg.Formats = map[string]huma.Format{"application/json": format, "json": format}
	cfg.RejectUnknownQueryParameters = true
	cfg.Transformers = []huma.Transformer{s.transformError}
	return cfg
}

// allowedHost reports whether host is acceptable in a Host header. host must be in lower case, without port or
// brackets.
func (s *Server) allowedHost(host string) bool {
	if host == "localhost" || slices.Contains(s.cfg.AllowHosts, host) || s.usesTLS() && s.cert.Load().Current().Leaf.VerifyHostname(host) == nil {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}
