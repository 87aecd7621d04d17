// This file runs the checks of this node's instances.

package live

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/service"
)

// Limits of an HTTP check. Both are guesses.
const (
	maxRedirects = 5
	maxResponse  = 64 << 10 // bytes that are read of the header, and of the body
)

// check is the running check of one instance.
type check struct {
	service.Definition
	stop   context.CancelFunc
	result atomic.Pointer[error] // of the run at which the check began to pass or fail; nil before the first
	ran    chan struct{}         // closed with the first result
}

// serves reports whether c is the check that d asks for.
func (c *check) serves(d service.Definition) bool {
	return c.Name == d.Name && c.Port == d.Port && c.Address == d.Address && c.Interval == d.Interval && c.Timeout == d.Timeout &&
		c.CheckHTTP == d.CheckHTTP && c.CheckTCP == d.CheckTCP && slices.Equal(c.CheckCommand, d.CheckCommand)
}

// ensureCheck returns the running check of d, which it starts if necessary, or nil if d has none.
func (r *registry) ensureCheck(ctx context.Context, d service.Definition) *check {
	if c := r.checks[d.ID]; c != nil && c.serves(d) {
		return c
	}
	if r.stopCheck(d.ID); d.Interval == 0 {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	c := &check{Definition: d, stop: stop, ran: make(chan struct{})}
	r.checks[d.ID] = c
	r.checking.Go(func() { c.run(ctx, r.s) })
	return c
}

func (r *registry) stopCheck(id string) {
	if c := r.checks[id]; c != nil {
		c.stop()
		delete(r.checks, id)
	}
}

// run probes at once and then every Interval. The first pause is shorter by chance, which spreads checks that started together.
func (c *check) run(ctx context.Context, s *Services) {
	var reported gossipstate.Generation
	for pause := c.Interval - rand.N(c.Interval/2); ; pause = c.Interval {
		failure := c.probe(ctx, s.cfg.RunCommand)
		g, err := s.replica.Generation(ctx)
		if err != nil || ctx.Err() != nil {
			return
		}
		if last := c.result.Load(); last == nil || (*last == nil) != (failure == nil) || g != reported {
			reported = g
			c.report(s, failure)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

func (c *check) report(s *Services, failure error) {
	first := c.result.Swap(&failure) == nil
	if s.registry.wake.raise(); first {
		close(c.ran)
	}
	if failure != nil {
		s.cfg.Logger.Warn("a service's check is failing", "instance", c.ID, "error", failure)
	} else if !first {
		s.cfg.Logger.Info("a service's check is passing", "instance", c.ID)
	}
}

// probe runs the check once. All members see the error, so it quotes neither the URL nor the body of the response.
func (c *check) probe(ctx context.Context, runCommand func(context.Context, service.Definition) error) (err error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	switch {
	case c.CheckHTTP != "":
		err = probeHTTP(ctx, c.CheckHTTP)
	case c.CheckTCP != "":
		err = probeTCP(ctx, c.CheckTCP)
	case runCommand != nil:
		err = runCommand(ctx, c.Definition)
	default:
		err = errors.New("this node cannot run commands")
	}
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("timed out after %s", c.Timeout)
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}

func probeTCP(ctx context.Context, addr string) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err == nil {
		conn.Close()
	}
	return err
}

// probeHTTP uses a new connection and no proxy. It follows redirects only on the same host, since another says nothing about this one.
func probeHTTP(ctx context.Context, target string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return err
	}
	req.Header.Set("User-Agent", "p2pnode-check")
	client := http.Client{
		Transport: &http.Transport{DisableKeepAlives: true, MaxResponseHeaderBytes: maxResponse},
		CheckRedirect: func(next *http.Request, via []*http.Request) error {
			if len(via) > maxRedirects || next.URL.Hostname() != req.URL.Hostname() {
				return http.ErrUseLastResponse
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
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("HTTP %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return nil
}
