package api

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// Export writes an export to out. It contains the state of every owner that has a key under prefix, or of all owners if prefix
// is "". It covers the client's topic, or all topics if the client has none. If the error is nil, the export is complete.
// Errors from out are wrapped.
func (c *Client) Export(ctx context.Context, prefix string, out io.Writer) error {
	req, err := c.request(ctx, http.MethodGet, "/v1/export", c.params("prefix", prefix), nil)
	if err != nil {
		return err
	}
	resp, err := c.send(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	sink := &tail{out: out}
	if _, err := io.Copy(sink, resp.Body); err != nil {
		if sink.err != nil {
			return fmt.Errorf("writing the export: %w", sink.err)
		}
		return c.failed(req, err)
	}
	if !sink.ended() {
		return c.failed(req, apiclient.ErrStreamEnded)
	}
	return nil
}

// tail is a writer that forwards to out and keeps the last bytes written.
type tail struct {
	out  io.Writer
	last []byte
	err  error // write error of out
}

func (t *tail) Write(p []byte) (int, error) {
	t.last = append(t.last, p[max(0, len(p)-maxEndLine):]...)
	t.last = t.last[max(0, len(t.last)-maxEndLine):]
	var n int
	n, t.err = t.out.Write(p)
	return n, t.err
}

// ended reports whether the last line written is the end line of an export.
func (t *tail) ended() bool {
	line := lastLine(t.last)
	return schemaOf(line) == exportEndSchema
}

func lastLine(text []byte) []byte {
	text = bytes.TrimSuffix(text, []byte("\n"))
	return text[bytes.LastIndexByte(text, '\n')+1:]
}

// Import sends an export to the node, which applies the lines that pass verification and reports the others. With dryRun,
// nothing is changed. If the input is not an export of the node's network, the error is an *Error with the code bad-export.
// Errors from in are wrapped.
func (c *Client) Import(ctx context.Context, in io.Reader, dryRun bool) (ImportReport, error) {
	return c.sendExport(ctx, in, params(), dryRun)
}

// Adopt sends an export to the node, which writes its keys as its own; see replica.Adoption. The report has Adopted set. If a
// line is damaged, the report lists it and nothing is written. In addition to the errors of Import, Adopt can return an *Error
// with the code quota-exceeded or not-allowed, in which case nothing was written.
func (c *Client) Adopt(ctx context.Context, in io.Reader, o replica.AdoptOptions) (ImportReport, error) {
	query := params("adopt", "true", "prefix", o.Prefix)
	if o.Overwrite {
		query.Set("overwrite", "true")
	}
	return c.sendExport(ctx, in, query, o.DryRun)
}

func (c *Client) sendExport(ctx context.Context, in io.Reader, query url.Values, dryRun bool) (ImportReport, error) {
	if dryRun {
		query.Set("dry_run", "true")
	}
	return upload[ImportReport](ctx, c, "/v1/import", query, "export", in)
}

// upload posts the lines of in and returns the response. what names the input in errors.
func upload[T any](ctx context.Context, c *Client, path string, query url.Values, what string, in io.Reader) (T, error) {
	var none T
	req, err := c.request(ctx, http.MethodPost, path, query, nil)
	if err != nil {
		return none, err
	}
	source := &source{in: in}
	req.Body, req.ContentLength, req.GetBody = io.NopCloser(source), -1, nil
	req.Header.Set("Content-Type", ndjson)
	report, err := do[T](c, req)
	if failed := source.failed(); err != nil && failed != nil {
		return none, fmt.Errorf("reading the %s: %w", what, failed)
	}
	return report, err
}

// source is a reader that records the read error of in. It needs a lock because the transport may keep reading after
// the response has arrived.
type source struct {
	in  io.Reader
	mu  sync.Mutex
	err error
}

func (s *source) Read(p []byte) (int, error) {
	n, err := s.in.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.err = err
	}
	return n, err
}

func (s *source) failed() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}
