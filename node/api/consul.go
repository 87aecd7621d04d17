package api

// This file holds the listener of Consul's API, and decides who may use it.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/node/api/internal/connlimit"
	"github.com/p2pnode/p2pnode/node/internal/consul"
)

const (
	ofConsul = "consul.listen" // the node's setting that is Config.Consul
	// maxConsulConns limits the connections to a Consul listener that needs no token. Prometheus opens one for each service. Guess.
	maxConsulConns = 4096
)

// consulEndpoint parses Config.Consul.
func (c *Config) consulEndpoint() endpoint {
	address, encrypted := strings.CutPrefix(c.Consul, "https://")
	return endpoint{Network: "tcp", Address: strings.TrimPrefix(address, "http://"), TLS: encrypted}
}

// consulNeedsToken reports whether there is a Consul listener that other machines may reach.
func (c *Config) consulNeedsToken() bool { return c.Consul != "" && !c.consulEndpoint().Loopback() }

// checkConsul reports what is missing to serve Config.Consul.
func (c *Config) checkConsul() error {
	missing := func(detail, hint string) error {
		return &ListenError{Of: ofConsul, Addr: c.Consul, Detail: detail, Hint: hint}
	}
	e := c.consulEndpoint()
	switch _, _, err := net.SplitHostPort(e.Address); {
	case c.Consul != "" && err != nil:
		return missing("is not HOST:PORT or https://HOST:PORT", "write 127.0.0.1:8500")
	case c.consulNeedsToken() && c.TokenFile == "" && c.TokenStore == "":
		return missing("an address that other machines can reach requires tokens", "set api.token_file to a file of tokens")
	case e.TLS && (c.CertFile == "" || c.KeyFile == ""):
		return missing("https requires a certificate", "set api.tls_cert and api.tls_key to its PEM files")
	}
	return nil
}

// openConsul opens the Consul listener, if one is configured.
func (s *Server) openConsul() (err error) {
	if s.cfg.Consul == "" {
		return nil
	}
	e := s.cfg.consulEndpoint()
	s.consulOn, err = listenOn(e, s.cfg.Consul)
	if failed, ok := errors.AsType[*ListenError](err); ok {
		failed.Of = ofConsul
	} else if s.cfg.consulNeedsToken() && !e.TLS {
		s.cfg.Logger.Warn("consul.listen requires tokens, and receives them unencrypted", "hint", "use https://HOST:PORT unless the network is trusted")
	}
	return err
}

// consulHandler is a *consul.Handler. Naming that type in a method of Server would make every importing package compile the B-tree
// in it again.
type consulHandler interface {
	http.Handler
	Run(context.Context)
}

func (s *Server) consulRoutes() consulHandler {
	cfg := consul.Config{
		Source: s.node.Services(), Datacenter: cmp.Or(s.cfg.ConsulDatacenter, "dc1"), Coordinates: s.node.Coordinates,
		Topic: s.topicOrNil(""), KeyPrefixes: s.cfg.ConsulKV, IgnoreConsistent: s.cfg.ConsulIgnoreConsistent, Permit: permitConsul,
	}
	if s.cfg.ConsulRegister {
		cfg.Registry = s.node.Services()
	}
	return consul.New(cfg)
}

// consulServer returns the server for the Consul listener.
func (s *Server) consulServer(requests context.Context, routes http.Handler) *http.Server {
	admit, conns := s.admitLocalConsulClient, &connlimit.Set{Limit: maxConsulConns}
	if s.cfg.consulNeedsToken() {
		admit, conns = s.admitConsulToken, &s.strangers
	}
	requests, endWaits := context.WithCancelCause(requests)
	server := s.server(requests, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.active.Add(1)
		defer s.active.Done()
		if refusal := refuseCondition(r); refusal != nil {
			consul.Error(w, http.StatusBadRequest, "If-Match and If-None-Match are not supported")
			return
		}
		admit(w, r, routes)
	}))
	server.ConnState = conns.Track
	server.RegisterOnShutdown(func() { endWaits(consul.ErrStopping) })
	return server
}

// admitLocalConsulClient serves all requests except those of web pages. It ignores tokens, which a client may still have from Consul.
func (s *Server) admitLocalConsulClient(w http.ResponseWriter, r *http.Request, routes http.Handler) {
	if refusal := s.refuse(r); refusal != nil {
		rejectConsul(w, refusal.Detail+"; connect directly to localhost or a loopback address")
		return
	}
	routes.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), rightsKey, rights{scope: scopeWrite})))
}

// admitConsulToken serves the requests that have a valid token.
func (s *Server) admitConsulToken(w http.ResponseWriter, r *http.Request, routes http.Handler) {
	secret := cmp.Or(r.Header.Get("X-Consul-Token"), r.URL.Query().Get("token"))
	if bearer, ok := bearerToken(r); ok && secret == "" {
		secret = bearer
	}
	ctx, have, end := s.tokens.begin(r.Context(), secret)
	defer end()
	if have.scope < scopeRead {
		rejectConsul(w, "the request has no valid token; run 'p2pnode token create NAME --scope read' on this node, and send the result as X-Consul-Token")
		return
	}
	s.strangers.Release(ctx.Value(connKey).(net.Conn))
	routes.ServeHTTP(w, r.WithContext(context.WithValue(ctx, rightsKey, have)))
}

// permitConsul applies the scope and the limits of a token as the node's own routes do.
func permitConsul(r *http.Request, need consul.Need) error {
	have := rightsOf(r.Context())
	var refusal *Error
	switch {
	case need.Write && have.scope < scopeWrite:
		refusal = have.check("PUT /v1/node/services/{id}", r)
	case need.Of == consul.Service && !have.mayUseService(need.Name):
		refusal = have.outside(fmt.Sprintf("the service %q", clip(need.Name)))
	case need.Of == consul.Keys:
		refusal = have.checkKey(need.Name)
	case need.Of == consul.Everything && have.limited():
		refusal = have.outside("all services")
	}
	if refusal == nil {
		return nil
	}
	return errors.New(refusal.Detail + "; " + refusal.Hint)
}

// rejectConsul is reject in Consul's format.
func rejectConsul(w http.ResponseWriter, reason string) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(refusedTimeout)) // fails only without a connection
	w.Header().Set("Connection", "close")
	consul.Error(w, http.StatusForbidden, "Permission denied: "+reason)
}
