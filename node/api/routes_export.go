package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strconv"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

const (
	// maxImportProblems is the maximum number of problems that an ImportReport lists. Further ones are only counted. A
	// guess: more than a person would read.
	maxImportProblems = 100
	// maxUnread is how many bytes of a rejected body are read and discarded, so that the client receives the error. A
	// node at its limit exports about 350 MiB per topic.
	maxUnread = 1 << 30
)

func (s *Server) registerExport(api huma.API) {
	lines := map[string]*huma.MediaType{ndjson: {Schema: &huma.Schema{Type: huma.TypeString, Description: "one JSON object per line"}}}
	export := operation(api, http.MethodGet, "/v1/export", "state-export",
		"Export every owner's signed state as NDJSON that can be verified offline")
	export.Responses["200"] = &huma.Response{Description: "p2pnode.export/v1, p2pnode.update/v1 for each owner, p2pnode.export-end/v1", Content: lines}
	route(api, export, s.export)
	load := operation(api, http.MethodPost, "/v1/import", "state-import",
		"Import an export: verify each line and apply it like an update from a peer, or with adopt write its keys as this node's own")
	load.RequestBody = &huma.RequestBody{Required: true, Content: lines}
	load.Responses["200"] = &huma.Response{
		Description: "the outcome of the import, including invalid lines",
		Content: map[string]*huma.MediaType{"application/json": {
			Schema: api.OpenAPI().Components.Schemas.Schema(importReportType, true, ""),
		}},
	}
	route(api, load, s.load)
}

type exportInput struct {
	Topic  string `query:"topic" maxLength:"32" doc:"export only this topic, and the state of its owners on the topic members; default: all topics"`
	Prefix string `query:"prefix" maxLength:"256" doc:"export only owners that have a key with this prefix; each owner's state is exported in full, as it was signed"`
}

func (s *Server) export(ctx context.Context, in *exportInput) (*huma.StreamResponse, error) {
	o := replica.ExportOptions{Topic: in.Topic, Prefix: in.Prefix}
	if in.Topic != "" {
		if _, err := s.topic(in.Topic); err != nil {
			return nil, err
		}
	}
	return &huma.StreamResponse{Body: func(hc huma.Context) {
		if err := s.writeExport(hc, o); err != nil {
			s.cfg.Logger.Warn("an export was interrupted", "error", err) // its reader sees that the last line is missing
		}
	}}, nil
}

// writeExport sends an export as the response. After an error the end line is missing.
func (s *Server) writeExport(hc huma.Context, o replica.ExportOptions) error {
	ctx, cancel := context.WithCancel(hc.Context())
	defer cancel()
	defer s.cancelAtClose(cancel)()
	_, w := humago.Unwrap(hc)
	w.Header().Set("Content-Type", ndjson)
	w.WriteHeader(http.StatusOK)
	if hc.Method() == http.MethodHead {
		return nil
	}
	rc := http.NewResponseController(w)
	defer rc.SetWriteDeadline(time.Time{}) // the connection may serve other requests
	return writeSnapshots(deadlined{w, rc}, s.node.Info(), o, s.node.Replica().Export(ctx, o))
}

// writeSnapshots writes the export that the node of info has made with the options o.
func writeSnapshots(w io.Writer, info node.Info, o replica.ExportOptions, snapshots iter.Seq2[*replica.Snapshot, error]) error {
	out := exportWriter{out: w}
	if err := out.line(exportHead(info.Network, text(info.ID), o, time.Now())); err != nil {
		return err
	}
	for snapshot, err := range snapshots {
		if err != nil {
			return err
		}
		if err := out.owner(info.Network, snapshot); err != nil {
			return err
		}
	}
	return out.end()
}

// deadlined is a writer that applies writeTimeout to each write.
type deadlined struct {
	w  io.Writer
	rc *http.ResponseController
}

func (d deadlined) Write(p []byte) (int, error) {
	if err := d.rc.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return 0, err
	}
	return d.w.Write(p)
}

type importInput struct {
	DryRun bool   `query:"dry_run" doc:"report what would happen without changing anything"`
	Adopt  bool   `query:"adopt" doc:"write the export's shared keys as this node's own, regardless of their age; values that may be newer are kept"`
	Prefix string `query:"prefix" maxLength:"256" doc:"with adopt: import only the keys with this prefix"`

	Overwrite bool `query:"overwrite" doc:"with adopt: also write the values that were changed or removed since"`
}

func (s *Server) load(_ context.Context, in *importInput) (*huma.StreamResponse, error) {
	return &huma.StreamResponse{Body: func(hc huma.Context) {
		r, w := humago.Unwrap(hc)
		ctx, cancel := context.WithCancel(hc.Context())
		defer cancel()
		defer s.cancelAtClose(cancel)()
		var report *ImportReport
		err := s.bodies.alone(ctx, w, r, "an import", func() (err error) {
			report, err = s.readImport(ctx, r.Body, in)
			return err
		})
		answerEarly(w, r, func(w http.ResponseWriter) {
			if err != nil {
				writeProblem(w, r, s.fail(err, ""))
				return
			}
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(report) // fails only if the client has left
		})
	}}, nil
}

// answerEarly sends the whole response that write produces, and then discards the rest of the request's body. A client that reads
// while it sends can stop at once, and any other client is not cut off before it reads.
func answerEarly(w http.ResponseWriter, r *http.Request, write func(http.ResponseWriter)) {
	rc := http.NewResponseController(w)
	_ = rc.EnableFullDuplex() // HTTP/2 always is
	response := &heldResponse{ResponseWriter: w, status: http.StatusOK}
	write(response)
	w.Header().Set("Content-Length", strconv.Itoa(response.body.Len())) // so that the response is complete before the handler returns
	w.WriteHeader(response.status)
	if _, err := response.body.WriteTo(w); err == nil && rc.Flush() == nil {
		_, _ = io.CopyN(io.Discard, r.Body, maxUnread)
	}
}

// heldResponse keeps a response's status and body in memory.
type heldResponse struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

func (h *heldResponse) WriteHeader(status int)      { h.status = status }
func (h *heldResponse) Write(p []byte) (int, error) { return h.body.Write(p) }

// readImport imports an export. An error means that nothing was imported, that the result is not on disk, or that the
// node cannot continue.
func (s *Server) readImport(ctx context.Context, body io.Reader, o *importInput) (*ImportReport, error) {
	if o.Overwrite && !o.Adopt {
		return nil, invalid("query.overwrite", "true", "needs adopt: a plain import never replaces newer state")
	}
	if o.Prefix != "" && !o.Adopt {
		return nil, invalid("query.prefix", o.Prefix, "needs adopt: a plain import applies each owner's state as a whole")
	}
	in, err := openExport(ctx, body)
	if err != nil {
		return nil, problem(node.CodeBadExport, err.Error(), "create an export with 'p2pnode state export'")
	}
	if network := s.node.Info().Network; in.Head.Network != network {
		return nil, problem(node.CodeBadExport, fmt.Sprintf("line 1: the export is from network %q, but this node is on %q", clip(in.Head.Network), network),
			"signatures are valid for one network only: import the file on a node of that network")
	}
	in.Options.MaxMemory = s.node.Replica().MaxMemory()
	report := &ImportReport{Schema: "p2pnode.import/v1", DryRun: o.DryRun, Network: in.Head.Network, Problems: []ImportProblem{}}
	if o.Adopt {
		return report, s.adopt(ctx, in, replica.AdoptOptions{Prefix: o.Prefix, Overwrite: o.Overwrite}, report)
	}
	importer := s.node.Replica().Import(o.DryRun)
	if err := report.takeAll(ctx, in, importer); err != nil {
		return nil, err
	}
	if err := importer.Flush(ctx); err != nil {
		return nil, s.failFlush(err)
	}
	return report, nil
}

// failFlush explains why an import is not on disk.
func (s *Server) failFlush(err error) *Error {
	e := s.fail(err, "")
	e.Detail = "the imported state is in memory, but not on disk: " + e.Detail
	return e
}
