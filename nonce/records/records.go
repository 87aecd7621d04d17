// Package records interprets the keys and values of jobs for the programs that list or draw them.
//
// Not a supported API: it may change in any release.
package records

import (
	"iter"
	"strings"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// IsKey reports whether key holds a record of a job.
func IsKey(key string) bool {
	if !strings.HasPrefix(key, nonce.Prefix) { // ParseKey would format an error
		return false
	}
	_, err := board.ParseKey(key)
	return err == nil
}

// IsDefinition reports whether key holds the definition of a job.
func IsDefinition(key string) bool {
	k, err := board.ParseKey(key)
	return err == nil && k.Part == board.PartDefinition
}

// Cells returns the cells that a worker's record reports as finished, or else those that it leases. A malformed record has none.
func Cells(key string, value []byte) (cells iter.Seq[nonce.Range], leased bool) {
	var set board.RangeSet
	k, _ := board.ParseKey(key)
	switch k.Part {
	case board.PartDone:
		if done, err := board.DecodeDone(value); err == nil {
			set = done.Cells
		}
	case board.PartJournal:
		set = succeeded(value)
	case board.PartLease:
		if lease, err := board.DecodeLease(value); err == nil {
			set = lease.Cells
		}
	}
	return set.Runs(), k.Part == board.PartLease
}

// succeeded returns the cells that have a successful run in a page of a journal.
func succeeded(page []byte) board.RangeSet {
	var cells []nonce.Range
	_, runs, _ := board.DecodeJournal(page)
	for _, run := range runs {
		if run.Failure.Cause == "" {
			cells = append(cells, nonce.Range{Start: run.Cell, End: run.Cell + 1})
		}
	}
	return board.NewRangeSet(cells...)
}

// Merge yields the union of ranges in ascending order.
func Merge(ranges []nonce.Range) iter.Seq[nonce.Range] { return board.NewRangeSet(ranges...).Runs() }
