package api

// This file reads the token file and the certificate, and follows their changes.

import (
	"context"
	"errors"
	"time"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/internal/p2phost"
)

// tokenFileRefresh is how often the token file is read again. Guess.
const tokenFileRefresh = 5 * time.Second

// readFiles reads the tokens and the certificate for the first time.
func (s *Server) readFiles() (err error) {
	if s.tokens.store = s.cfg.TokenStore; s.tokens.store != "" {
		if s.tokens.created, err = readTokenStore(s.tokens.store); err != nil {
			return err
		}
	}
	return s.Reload(s.cfg)
}

// Reload reads TokenFile, CertFile and KeyFile of cfg, and uses these files from now on. It ignores the other fields. Requests whose
// token was removed end. After an error nothing has changed. Reload is safe for concurrent use.
func (s *Server) Reload(cfg Config) error {
	s.reloading.Lock()
	defer s.reloading.Unlock()
	if !s.usesTokenFile() {
		cfg.TokenFile = ""
	}
	listed, err := readTokens(cfg.TokenFile)
	if err == nil && len(listed) == 0 && cfg.TokenFile != "" && s.cfg.TokenStore == "" && s.tokenFile == "" {
		err = errors.New(cfg.TokenFile + ": the file contains no tokens") // later on, an empty file revokes the last one
	}
	if err != nil {
		return node.NewError(node.CodeBadConfig, err, "api.token_file: cannot load tokens: "+err.Error(), "fix the token file")
	}
	if s.usesTLS() {
		cert, err := p2phost.LoadCertificate(cfg.CertFile, cfg.KeyFile)
		if err != nil {
			return node.NewError(node.CodeBadConfig, err, "api.tls_cert and api.tls_key: cannot load the certificate: "+err.Error(), "fix the certificate and key files")
		}
		s.cert.Store(cert)
	}
	s.tokenFile = cfg.TokenFile
	s.tokens.setListed(listed)
	return nil
}

// usesTokenFile reports whether the server has a listener on which the tokens of Config.TokenFile count.
func (s *Server) usesTokenFile() bool {
	return s.listen.Network != "unix" || s.cfg.GroupSocket != "" || s.cfg.consulNeedsToken()
}

// usesTLS reports whether the server has a listener that needs the certificate.
func (s *Server) usesTLS() bool { return s.listen.TLS || s.cfg.consulEndpoint().TLS }

// followTokenFile applies the changes of the token file until ctx ends.
func (s *Server) followTokenFile(ctx context.Context) {
	tick := time.NewTicker(tokenFileRefresh)
	defer tick.Stop()
	for failing := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		err := s.refreshTokens()
		if err != nil && !failing { // the error may quote the file
			s.cfg.Logger.Warn("api.token_file is unreadable or invalid; its previous tokens stay in effect", "hint", "'p2pnode reload' shows the cause")
		}
		failing = err != nil
	}
}

func (s *Server) refreshTokens() error {
	s.reloading.Lock()
	defer s.reloading.Unlock()
	if s.tokenFile == "" {
		return nil
	}
	listed, err := readTokens(s.tokenFile)
	if err == nil {
		s.tokens.setListed(listed)
	}
	return err
}
