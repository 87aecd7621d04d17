package api

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

// AdoptReport counts the keys of an export that was imported with adopt, by outcome.
type AdoptReport struct {
	Written   int `json:"written"`   // written as the node's own
	Unchanged int `json:"unchanged"` // the node already owns the same value
	Deleted   int `json:"deleted"`   // deleted or expired in the export, and deleted now because the network held an older value
	Gone      int `json:"gone"`      // deleted or expired in the export, and left as they are
	Skipped   int `json:"skipped"`   // keys under ~/ and work/ of other nodes, which only those nodes can write
	Kept      int `json:"kept"`      // not written, because the key was changed or removed since the export, or may have been

	Conflicts []AdoptConflict `json:"conflicts"` // the first 100 of the keys counted in Kept
}

// AdoptConflict is a key for which the network's entry was kept.
type AdoptConflict struct {
	Topic   string `json:"topic"`
	Key     string `json:"key"`
	Owner   string `json:"owner"`   // owner of the entry that was kept
	Deleted bool   `json:"deleted"` // that entry is a deletion, or has expired

	Removed bool `json:"removed,omitempty" doc:"the saved value was removed without a tombstone; owner is its owner"`
}

// adopt writes the keys of an export as the node's own, and fills in report.
func (s *Server) adopt(ctx context.Context, in *ExportReader, o replica.AdoptOptions, report *ImportReport) error {
	select {
	case <-s.node.Ready():
	default:
		return problem(node.CodeNotReady, "the node is still starting and cannot write yet",
			"run 'p2pnode wait ready' first; an authority that has lost its access list needs an import without --adopt first")
	}
	prefix, err := adoptedPrefix(in.Head.Prefix, o.Prefix)
	if err != nil {
		return err
	}
	in.Options.Keep = func(_, key string) bool { return strings.HasPrefix(key, prefix) }
	adoption := s.node.Replica().Adopt(replica.AdoptOptions{Prefix: prefix, DryRun: report.DryRun, Overwrite: o.Overwrite})
	if err := report.eachLine(in, func(snapshot *replica.Snapshot) error {
		if err := adoption.Add(snapshot); err != nil {
			return report.take(in.Line(), snapshot, "", err)
		}
		return nil
	}); err != nil {
		return s.failAdopt(err)
	}
	report.Adopted = &AdoptReport{Conflicts: []AdoptConflict{}}
	if report.Bad > 0 {
		report.warn("nothing was adopted: a damaged or missing line may contain a deletion, and the deleted key would reappear",
			`use an intact export; to accept the risk, remove the damaged lines and correct "owners" in the last line`)
		return nil
	}
	adopted, err := adoption.Commit(ctx)
	if err != nil {
		return s.failAdopt(err)
	}
	report.setAdopted(adopted)
	for _, c := range s.node.Readiness(ctx) {
		if c.Name == "sync" && c.Status == node.CheckFail {
			report.warn("this node has not synced with a peer, so the export was not compared with what the network holds",
				"if the network still runs, check the adopted keys once this node has joined it")
		}
	}
	return nil
}

// adoptedPrefix narrows the prefix that was asked for to the one that the export was made with. Outside its prefix an export lacks
// some owners, and so their deletions and newer values.
func adoptedPrefix(exported, asked string) (string, error) {
	switch {
	case strings.HasPrefix(asked, exported):
		return asked, nil
	case strings.HasPrefix(exported, asked):
		return exported, nil
	}
	return "", invalid("query.prefix", asked, fmt.Sprintf("is outside the prefix %q that the export was made with", clip(exported)))
}

func adoptReportOf(a replica.Adopted) *AdoptReport {
	return &AdoptReport{
		Written: a.Written, Unchanged: a.Unchanged, Deleted: a.Deleted, Gone: a.Gone, Skipped: a.Skipped, Kept: len(a.Conflicts),
		Conflicts: list(a.Conflicts[:min(len(a.Conflicts), maxImportProblems)], func(c replica.AdoptConflict) AdoptConflict {
			return AdoptConflict{Topic: c.Topic, Key: c.Key, Owner: text(c.Owner), Deleted: c.Deleted, Removed: c.Removed}
		}),
	}
}

func (r *ImportReport) setAdopted(a replica.Adopted) {
	r.Adopted = adoptReportOf(a)
	if len(a.Conflicts) > 0 {
		r.warn(fmt.Sprintf("keys not restored, because the network holds a value or a deletion that may be newer: %d", len(a.Conflicts)),
			"to bring back the saved values, add --overwrite, and choose the keys with --prefix")
	}
}

// failAdopt explains why an adoption failed.
func (s *Server) failAdopt(err error) *Error {
	const inParts = "adopt a part of the keys on each of several nodes, with --prefix"
	switch {
	case errors.Is(err, replica.ErrBackupTooLarge):
		return problem(node.CodeQuotaExceeded, "nothing was adopted: "+err.Error()+s.budgetNote(), "raise state.max_memory, or "+inParts)
	case errors.As(err, new(*gossipstate.QuotaError)):
		return problem(node.CodeQuotaExceeded, "nothing was adopted: "+err.Error(), inParts)
	case errors.As(err, new(*replica.NotAllowedError)):
		e := s.fail(err, "")
		e.Detail = "nothing was adopted: " + e.Detail
		e.Hint = "adopt on a node that may write the key, or choose other keys with --prefix"
		return e
	}
	return s.fail(err, "")
}

// budgetNote names the node's memory budget, for the end of a message.
func (s *Server) budgetNote() string {
	return fmt.Sprintf(" of %d MiB", s.node.Replica().MaxMemory()>>20)
}
