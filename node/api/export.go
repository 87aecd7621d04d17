package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Schema names of the lines of an export. An export is NDJSON: an ExportHead, one ExportedOwner per line, and an ExportEnd. A
// change of format gets a new schema name.
const (
	exportSchema    = "p2pnode.export/v1"
	updateSchema    = "p2pnode.update/v1"
	exportEndSchema = "p2pnode.export-end/v1"
)

// maxEndLine is the maximum length of an export's end line, so longer lines need not be parsed to rule that out.
const maxEndLine = 1 << 10

// ExportHead is the first line of an export.
type ExportHead struct {
	Schema   string `json:"schema"` // exportSchema
	Network  string `json:"network"`
	Topic    string `json:"topic"`    // the requested topic; empty for all
	Prefix   string `json:"prefix"`   // the requested prefix
	Node     string `json:"node"`     // peer ID of the exporting node
	Exported string `json:"exported"` // time of the export, RFC 3339
}

// ExportedOwner is one line of an export: the complete signed state of one owner on one topic. It can be verified without
// any other line.
type ExportedOwner struct {
	Schema     string   `json:"schema"` // updateSchema
	Network    string   `json:"network"`
	Topic      string   `json:"topic"`
	Owner      string   `json:"owner"`      // peer id
	Generation Uint64   `json:"generation"` // generation in the owner's digest
	Version    Uint64   `json:"version"`    // version in the owner's digest
	Heard      Uint64   `json:"heard"`      // when the exporting node last heard from the owner, in Unix ms; unsigned; 0: never
	Updates    [][]byte `json:"updates"`    // base64; the protocol's Update messages from version 0 that form one snapshot, in order
}

// ExportEnd is the last line of an export. An export without it is truncated.
type ExportEnd struct {
	Schema string `json:"schema"` // exportEndSchema
	Owners Uint64 `json:"owners"` // number of lines between the first and the last
}

// exportedOwner converts s to a line of an export, without its updates.
func exportedOwner(network string, s *replica.Snapshot) ExportedOwner {
	d := s.Digest()
	o := ExportedOwner{
		Schema: updateSchema, Network: network, Topic: s.Topic(), Owner: text(s.Owner()), Generation: Uint64(d.Generation),
		Version: Uint64(d.Version), Updates: [][]byte{},
	}
	if heard := s.Heard(); !heard.IsZero() {
		o.Heard = Uint64(max(0, heard.UnixMilli()))
	}
	return o
}

// openLine verifies that the owner of a line has signed exactly its state for network, and returns the snapshot.
func openLine(line []byte, updates *updateList, network string) (*replica.Snapshot, error) {
	var o ExportedOwner
	err := readObject(line, map[string]any{
		"schema": &o.Schema, "network": &o.Network, "topic": &o.Topic, "owner": &o.Owner, "generation": &o.Generation,
		"version": &o.Version, "heard": &o.Heard, "updates": emptied{},
	})
	switch {
	case err != nil:
		return nil, err
	case o.Network != network:
		return nil, fmt.Errorf("network: %q differs from that of the first line, %q", clip(o.Network), clip(network))
	case o.Schema != updateSchema:
		return nil, fmt.Errorf("schema: %q is not %s", clip(o.Schema), updateSchema)
	}
	s, err := updates.finish(o.Topic, unixMilli(o.Heard))
	if err != nil {
		return nil, err
	}
	d := s.Digest()
	switch {
	case text(s.Owner()) != o.Owner:
		return nil, fmt.Errorf("owner: it is signed by %s, not by %q", s.Owner(), clip(o.Owner))
	case Uint64(d.Generation) != o.Generation:
		return nil, fmt.Errorf("generation: the digest has %d, not %s", d.Generation, o.Generation)
	case Uint64(d.Version) != o.Version:
		return nil, fmt.Errorf("version: the digest has %d, not %s", d.Version, o.Version)
	}
	return s, nil
}

// exportStart matches the beginning of an export, or of some lines of one, with the fields in any order.
var exportStart = regexp.MustCompile(`(?s)^\s*[\[{].*"schema"\s*:\s*"p2pnode\.(export|update|export-end)/`)

// exportStartLen is the number of bytes that IsExport examines. It covers the first line with the longest prefix.
const exportStartLen = 4 << 10

// IsExport peeks at in and reports whether it holds an export, as opposed to a Proof or anything else. The buffer of in must be
// at least 256 bytes, or have the default size if the fields may be in any order. To accept gzip and UTF-16, wrap the source of in
// with [input.Gunzip] and [input.NewReader].
func IsExport(in *bufio.Reader) bool {
	start, _ := in.Peek(min(exportStartLen, in.Size())) // the next read meets the error again
	return exportStart.Match(start)
}

// LineError reports an invalid line of an export. Reading can continue with the next line unless Fatal is set.
type LineError struct {
	Line  int // counted from 1
	Err   error
	Fatal bool // the rest of the input cannot be parsed
}

func (e *LineError) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }

// Unwrap returns the underlying error.
func (e *LineError) Unwrap() error { return e.Err }

// ExportReader reads an export in linear time. It holds at most one owner's state, and never the text of its updates as a whole. It
// accepts gzip, the forms of [input.NewReader], blank lines, and objects that are indented over several lines, as jq prints them.
type ExportReader struct {
	Head    ExportHead          // the first line, set by NewExportReader
	Options replica.ReadOptions // limit what Next keeps of an owner's state

	*lineReader
	n   int  // owners so far, bad ones included
	end bool // the last line was read
}

// NewExportReader reads the first line of an export. It returns a fatal *LineError or an error from in.
func NewExportReader(in io.Reader) (*ExportReader, error) {
	return openExport(context.Background(), in)
}

// openExport is NewExportReader for a reader that fails when ctx ends.
func openExport(ctx context.Context, in io.Reader) (*ExportReader, error) {
	lines, err := newLineReader(ctx, in)
	if err != nil {
		return nil, err
	}
	r := &ExportReader{lineReader: lines}
	line, err := r.read(nil)
	if errors.Is(err, io.EOF) {
		return nil, r.fatal(errors.New("the file is empty"))
	}
	if err != nil {
		return nil, err
	}
	h := &r.Head
	err = readObject(line, map[string]any{
		"schema": &h.Schema, "network": &h.Network, "topic": &h.Topic, "prefix": &h.Prefix, "node": &h.Node, "exported": &h.Exported,
	})
	if line[0] == '[' {
		err = errors.New("is a JSON array, but an export has one object per line: convert it with jq -c '.[]'")
	} else if schema := schemaOf(line); schema == backupSchema {
		err = errors.New("this is a backup, not a state export: load it with 'p2pnode restore'")
	} else if schema != exportSchema {
		err = fmt.Errorf("not an export header: schema %q is not %s", clip(schema), exportSchema)
	}
	if err != nil {
		return nil, r.fatal(err)
	}
	return r, nil
}

// schemaOf returns the schema field of a line, or "" if it has none.
func schemaOf(line []byte) string {
	var named struct {
		Schema string `json:"schema"`
	}
	if json.Unmarshal(line, &named) != nil {
		return ""
	}
	return named.Schema
}

// Line returns the number of the last line read, counted from 1.
func (r *ExportReader) Line() int { return r.line }

// Next verifies and returns the next owner's snapshot. It returns io.EOF after the last line of a complete export. Other errors
// come from the underlying reader or are a *LineError, after which Next may be called again unless the error is Fatal.
func (r *ExportReader) Next() (*replica.Snapshot, error) {
	updates := &updateList{network: r.Head.Network, options: r.Options}
	line, err := r.read(updates)
	if errors.Is(err, io.EOF) {
		if !r.end {
			return nil, r.fatal(errors.New("the end of the file is missing: export again, or use the lines that are present"))
		}
		return nil, io.EOF
	}
	if err != nil {
		return nil, err
	}
	switch {
	case r.end:
		return nil, r.fatal(errors.New("follows the last line of the export"))
	case len(line) < maxEndLine && schemaOf(line) == exportEndSchema:
		return nil, r.finish(line)
	}
	r.n++
	s, err := openLine(line, updates, r.Head.Network)
	if err != nil && schemaOf(line) != updateSchema {
		r.foreignLines++
	} else {
		r.foreignLines, r.foreignBytes = 0, 0
	}
	if err != nil {
		return nil, &LineError{Line: r.line, Err: err}
	}
	return s, nil
}

// finish parses the end line and checks that nothing follows it.
func (r *ExportReader) finish(line []byte) error {
	var e ExportEnd
	if err := readObject(line, map[string]any{"schema": &e.Schema, "owners": &e.Owners}); err != nil {
		return r.fatal(err)
	}
	if r.end = true; e.Owners != Uint64(r.n) {
		return &LineError{Line: r.line, Err: fmt.Errorf("the export should have %s owners but has %d: lines were removed or added", e.Owners, r.n)}
	}
	_, err := r.Next()
	return err
}

// exportWriter writes the lines of an export.
type exportWriter struct {
	out    io.Writer
	owners int
}

func (w *exportWriter) line(v any) error {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		return err
	}
	_, err := w.out.Write(b.Bytes())
	return err
}

// owner writes the line of s one update at a time, so that the line of a large owner is never in memory as a whole.
func (w *exportWriter) owner(network string, s *replica.Snapshot) error {
	w.owners++
	b, err := json.Marshal(exportedOwner(network, s))
	if err != nil {
		return err
	}
	b = bytes.TrimSuffix(b, []byte("]}")) // Updates is the last field
	quote := `"`
	for u := range s.EachUpdate {
		b = append(base64.StdEncoding.AppendEncode(append(b, quote...), u), '"')
		if _, err := w.out.Write(b); err != nil {
			return err
		}
		b, quote = b[:0], `,"`
	}
	_, err = w.out.Write(append(b, "]}\n"...))
	return err
}

func (w *exportWriter) end() error {
	return w.line(ExportEnd{Schema: exportEndSchema, Owners: Uint64(w.owners)})
}

// exportHead returns the first line of an export made by the node self.
func exportHead(network, self string, o replica.ExportOptions, now time.Time) ExportHead {
	return ExportHead{
		Schema: exportSchema, Network: network, Topic: o.Topic, Prefix: o.Prefix, Node: self, Exported: now.UTC().Format(timeLayout),
	}
}
