package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

// Results for a line of an import, in addition to those of replica.ImportResult.
const (
	importBad          = "bad"           // the line is malformed or failed verification
	importUnknownTopic = "unknown_topic" // the node has not joined the line's topic
)

// ImportReport counts the lines of an imported export by outcome.
type ImportReport struct {
	Schema  string `json:"schema"` // p2pnode.import/v1
	DryRun  bool   `json:"dry_run"`
	Network string `json:"network"`

	Applied      int `json:"applied"`       // the imported state replaced the node's copy
	Stale        int `json:"stale"`         // the node already has this state or a newer one
	Forgotten    int `json:"forgotten"`     // the owner has been silent for longer than membership.forget_after
	OwnerUnknown int `json:"owner_unknown"` // the owner has no state on the topic members
	OwnChanged   int `json:"own_changed"`   // state that a later run of this node published on the topic members
	Refused      int `json:"refused"`       // rejected by a limit or by a rule about the owner
	UnknownTopic int `json:"unknown_topic"`
	Bad          int `json:"bad"`

	Problems []ImportProblem `json:"problems"` // the first 100 lines that were neither applied nor stale, in order; a line that ended the import is always last
	Omitted  int             `json:"omitted"`  // number of further problems

	Warnings []ImportWarning `json:"warnings,omitempty"`
	Adopted  *AdoptReport    `json:"adopted,omitempty"` // set only with adopt, which leaves Applied and Stale at 0
}

// ImportWarning is a warning for the operator about an import.
type ImportWarning struct {
	Detail string `json:"detail"`
	Hint   string `json:"hint"`
}

func (r *ImportReport) warn(detail, hint string) {
	r.Warnings = append(r.Warnings, ImportWarning{detail, hint})
}

// ImportProblem describes a line that was not imported.
type ImportProblem struct {
	Line   int    `json:"line"` // counted from 1
	Result string `json:"result"`
	Topic  string `json:"topic,omitempty"`
	Owner  string `json:"owner,omitempty"`
	Detail string `json:"detail"`
}

var importReportType = reflect.TypeFor[ImportReport]()

// Complete reports whether every line was imported or already present.
func (r *ImportReport) Complete() bool { return len(r.Problems) == 0 }

// counter returns the field of r that counts the given result.
func (r *ImportReport) counter(result string) *int {
	switch replica.ImportResult(result) {
	case replica.ImportApplied:
		return &r.Applied
	case replica.ImportStale:
		return &r.Stale
	case replica.ImportForgotten:
		return &r.Forgotten
	case replica.ImportOwnerUnknown:
		return &r.OwnerUnknown
	case replica.ImportOwnChanged:
		return &r.OwnChanged
	case replica.ImportRefused:
		return &r.Refused
	case importUnknownTopic:
		return &r.UnknownTopic
	case importBad:
		return &r.Bad
	}
	panic(fmt.Sprintf("api: no such result of an import: %q", result))
}

// takeAll passes every line of the export to the importer.
func (r *ImportReport) takeAll(ctx context.Context, in *ExportReader, importer *replica.Import) error {
	held := &heldLines{checker: importer, room: in.Options.MaxMemory}
	held.take = func(line int, s *replica.Snapshot) error {
		result, err := importer.Add(ctx, s)
		return r.take(line, s, result, err)
	}
	err := r.eachLine(in, func(s *replica.Snapshot) error { return held.add(ctx, in.Line(), s) })
	if err == nil && len(held.lines) > 0 {
		err = replica.ErrForeignExport
	}
	if errors.Is(err, replica.ErrForeignExport) {
		return problem(node.CodeBadExport, err.Error()+"; nothing was imported",
			"to copy its keys into this network, use 'p2pnode state import --adopt'; to join its network, use 'p2pnode run --bootstrap'")
	}
	if t := importer.Transient(); t.Keys > 0 {
		r.warn(fmt.Sprintf("keys that will not last, because their owners are not running: %d; they can be dropped from %s on (membership.forget_after)",
			t.Keys, t.Until.UTC().Format(time.RFC3339)), "keys under ~/ and work/ need their owner; to keep shared keys with state.keep = false, run 'p2pnode state import --adopt'")
	}
	return err
}

// eachLine calls take with every intact line of the export, and reports the others as problems.
func (r *ImportReport) eachLine(in *ExportReader, take func(*replica.Snapshot) error) error {
	for {
		snapshot, err := in.Next()
		var bad *LineError
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case errors.As(err, &bad):
			p := ImportProblem{Line: bad.Line, Result: importBad, Detail: bad.Err.Error()}
			r.add(p)
			if bad.Fatal {
				r.Problems[len(r.Problems)-1] = p // the reason for stopping is listed even if the list is full
				return nil
			}
			continue
		case err != nil:
			return fmt.Errorf("reading the export: %w", err)
		}
		if err := take(snapshot); err != nil {
			return err
		}
	}
}

// take records the result of importing one snapshot. It returns an error only if the import cannot continue.
func (r *ImportReport) take(line int, s *replica.Snapshot, result replica.ImportResult, err error) error {
	p := ImportProblem{Line: line, Result: string(result), Topic: s.Topic(), Owner: text(s.Owner())}
	var topic *replica.UnknownTopicError
	switch {
	case errors.As(err, &topic):
		p.Result, p.Detail = importUnknownTopic, fmt.Sprintf("this node is not on topic %q: run 'p2pnode topics join %s'", s.Topic(), s.Topic())
	case err != nil && result != replica.ImportRefused:
		return err
	case result == replica.ImportRefused:
		p.Detail = err.Error()
	case result == replica.ImportForgotten:
		p.Detail = "its owner has been silent for longer than membership.forget_after: restore its shared keys with --adopt"
	case result == replica.ImportOwnerUnknown:
		p.Detail = "its owner is not a known member: import the owner's line for the topic members first"
	case result == replica.ImportOwnChanged:
		p.Detail = "it describes a later process of this node, and is not needed to restore its keys"
	}
	r.add(p)
	return nil
}

// add counts a line, and lists it as a problem if it has a detail.
func (r *ImportReport) add(p ImportProblem) {
	*r.counter(p.Result)++
	switch {
	case p.Detail == "":
	case len(r.Problems) < maxImportProblems:
		r.Problems = append(r.Problems, p)
	default:
		r.Omitted++
	}
}
