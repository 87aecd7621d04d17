// This file runs a check once.

package live

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"

	"github.com/p2pnode/p2pnode/gossipstate/service"
)

// Limits of an HTTP check. All are guesses.
const (
	maxRedirects = 5
	maxResponse  = 64 << 10 // bytes that are read of the header, and of the body
	maxCAFile    = 4 << 20  // bytes
)

// probe runs the check once. All members see the error, so it quotes neither the URL nor the body of the response.
func (c *check) probe(ctx context.Context, runCommand func(context.Context, service.Definition) error) (err error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	switch {
	case c.CheckHTTP != "":
		err = probeHTTP(ctx, &c.Definition)
	case c.CheckTCP != "":
		err = probeTCP(ctx, c.CheckTCP)
	default:
		err = runCommand(ctx, c.Definition)
	}
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("timed out after %s", c.Timeout)
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}

func (s *Services) runCommand(ctx context.Context, d service.Definition) error {
	if s.cfg.RunCommand == nil {
		return errors.New("this node cannot run commands")
	}
	return s.call(ctx, "check "+d.ID, func(ctx context.Context) error { return s.cfg.RunCommand(ctx, d) })
}

func probeTCP(ctx context.Context, addr string) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err == nil {
		conn.Close()
	}
	return err
}

// probeHTTP uses a new connection and no proxy. It follows redirects only on the same host, since another says nothing about this one.
func probeHTTP(ctx context.Context, d *service.Definition) error {
	roots, err := loadCAs(d.CheckCAFile)
	if err != nil {
		return fmt.Errorf("the CA file %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, d.CheckHTTP, nil)
	if err != nil {
		return err
	}
	req.Header.Set("User-Agent", "p2pnode-check")
	for name, value := range d.CheckHeaders {
		req.Header.Set(name, value)
	}
	req.Host = req.Header.Get("Host")
	client := http.Client{
		Transport: &http.Transport{
			DisableKeepAlives: true, MaxResponseHeaderBytes: maxResponse,
			TLSClientConfig:   &tls.Config{RootCAs: roots, ServerName: d.CheckServerName, InsecureSkipVerify: d.CheckSkipVerify},
			ForceAttemptHTTP2: true,
		},
		CheckRedirect: func(next *http.Request, via []*http.Request) error {
			if len(via) > maxRedirects || next.URL.Hostname() != req.URL.Hostname() {
				return http.ErrUseLastResponse
			}
			if len(d.CheckHeaders) > 0 && req.URL.Scheme == "https" && next.URL.Scheme != "https" {
				return http.ErrUseLastResponse // it would send the headers in clear text
			}
			return nil
		},
	}
	defer client.CloseIdleConnections() // also ends a dial or handshake, which would outlast ctx
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, _ = io.CopyN(io.Discard, resp.Body, maxResponse) // spares the server a reset connection
	if resp.StatusCode/100 == 2 {
		return nil
	}
	err = fmt.Errorf("HTTP %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	if resp.StatusCode == http.StatusTooManyRequests && d.WarnAfter > 0 {
		return service.Warning{Cause: err}
	}
	return err
}

// loadCAs returns nil for the path "". It is called for each check, so a renewed file needs no reload.
func loadCAs(path string) (*x509.CertPool, error) {
	if path == "" {
		return nil, nil
	}
	if !filepath.IsAbs(path) {
		return nil, errors.New("must be an absolute path")
	}
	info, err := os.Stat(path)
	if err == nil && (!info.Mode().IsRegular() || info.Size() > maxCAFile) {
		return nil, errors.New("must be a regular file of at most 4 MiB")
	}
	pem, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("cannot be read by the node: %w", errors.Unwrap(err))
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, errors.New("has no certificate in PEM format")
	}
	return pool, nil
}
