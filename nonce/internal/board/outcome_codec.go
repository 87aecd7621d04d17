package board

// This file holds the encoding of outcome records.

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/p2pnode/p2pnode/nonce"

	"github.com/p2pnode/p2pnode/nonce/internal/format"
)

// maxOutcomePages bounds the keys of one outcome record. They hold MaxRoom and MaxList.
const maxOutcomePages = 2048

// outcomeHead is page 0 of an outcome record. The other pages hold results in the form of an End, or runs, items, cells or shares.
type outcomeHead struct {
	done    uint64 // nonces searched
	results uint64 // in the other pages
	failed  RangeSet
	waived  bool

	canceled bool
	split    bool // see job.split
	outvoted []nonce.ID

	// These are set in an exec job and, except round, in a search that saves its progress.
	cells   RangeSet // that are done; those of a list or a search are in the other pages
	round   uint64
	partial bool    // the job goes on
	pages   int     // besides this one
	sum     pageSum // checksum of those pages, to distinguish them from those of the record that this one replaces

	// These are set if the record replaces the definition of a submitter that has gone.
	submitter  nonce.ID
	definition []byte
}

type outcomeJSON struct {
	Done       decimal  `json:"done"`
	Results    decimal  `json:"results"`
	Failed     string   `json:"failed,omitempty"`
	Cells      string   `json:"cells,omitempty"`
	Round      decimal  `json:"round,omitempty"`
	Partial    bool     `json:"partial,omitempty"`
	Pages      decimal  `json:"pages,omitempty"`
	Sum        string   `json:"sum,omitempty"`
	Waived     bool     `json:"waived,omitempty"`
	Canceled   bool     `json:"canceled,omitempty"`
	Split      bool     `json:"split,omitempty"`
	Outvoted   []string `json:"outvoted,omitempty"`
	Submitter  string   `json:"submitter,omitempty"`
	Definition []byte   `json:"definition,omitempty"`
}

type outcomeRunsJSON struct {
	Worker string    `json:"worker"`
	Runs   []runJSON `json:"runs"`
}

type pageSum [sha256.Size]byte

// sumOfPages returns the SHA-256 of the pages' concatenated SHA-256 hashes.
func sumOfPages(pages [][]byte) pageSum {
	h := sha256.New()
	for _, page := range pages {
		sum := sha256.Sum256(page)
		h.Write(sum[:])
	}
	return pageSum(h.Sum(nil))
}

// encodeSummed is encodeOutcome for a record that may replace another one, and so needs the sum of its pages.
func encodeSummed(h outcomeHead, others [][]byte) [][]byte {
	h.pages, h.sum = len(others), sumOfPages(others)
	return encodeOutcome(h, others)
}

// encodeOutcome returns the head and the other pages of an outcome record, or nil if it exceeds the limits.
func encodeOutcome(h outcomeHead, others [][]byte) [][]byte {
	v := outcomeJSON{
		Done: decimal(h.done), Results: decimal(h.results), Failed: h.failed.String(), Waived: h.waived,
		Cells: h.cells.String(), Round: decimal(h.round), Partial: h.partial, Pages: decimal(h.pages),
		Canceled: h.canceled, Split: h.split, Outvoted: encodeWorkers(h.outvoted),
	}
	if h.sum != (pageSum{}) {
		v.Sum = hex.EncodeToString(h.sum[:])
	}
	if h.standalone() {
		v.Submitter, v.Definition = hex.EncodeToString(h.submitter[:]), h.definition
	}
	pages := append([][]byte{encode(v)}, others...)
	if len(pages) > maxOutcomePages || slices.ContainsFunc(pages, func(page []byte) bool { return len(page) > MaxValue }) {
		return nil
	}
	return pages
}

func resultPages(found []nonce.Result) (pages [][]byte) {
	for len(found) > 0 {
		n := fitInPage(found)
		pages, found = append(pages, EncodeEnd(End{Found: found[:n]})), found[n:]
	}
	return pages
}

// fitInPage returns how many of the first results go into one page; at least one.
func fitInPage(found []nonce.Result) (n int) {
	for size := 0; n < min(len(found), MaxEnd); n++ {
		if size += len(EncodeEnd(End{Found: found[n : n+1]})); size > MaxValue {
			break
		}
	}
	return max(n, 1)
}

func decodeOutcomeHead(value []byte) (h outcomeHead, err error) {
	var v outcomeJSON
	if err := decode(value, MaxValue, &v); err != nil {
		return h, err
	}
	h = outcomeHead{
		done: uint64(v.Done), results: uint64(v.Results), waived: v.Waived, definition: v.Definition,
		round: uint64(v.Round), partial: v.Partial, pages: int(min(v.Pages, maxOutcomePages)),
		canceled: v.Canceled, split: v.Split,
	}
	if h.outvoted, err = decodeWorkers(v.Outvoted, maxOutvoted); err != nil {
		return h, err
	}
	if h.cells, err = parseRangeSet(v.Cells, MaxValue/2); err != nil {
		return h, err
	}
	switch h.failed, err = parseRangeSet(v.Failed, MaxFailedCells); {
	case err != nil:
	case h.failed.Len() > MaxFailedCells:
		err = refuse(nonce.TooManyCells, "%d failed cells, at most %d", h.failed.Len(), MaxFailedCells)
	case h.partial && h.standalone():
		err = refuse(nonce.Malformed, "a partial outcome has a definition")
	case v.Sum != "" && !format.HexInto(h.sum[:], v.Sum), h.standalone() && !format.HexInto(h.submitter[:], v.Submitter):
		err = refuse(nonce.Malformed, "sum or submitter is not 64 lowercase hex digits")
	}
	return h, err
}

// decodeOutcomePage decodes a page other than the head.
func decodeOutcomePage(value []byte) (page outcomePage, err error) {
	var v struct {
		outcomeRunsJSON
		inputJSON
		savedPageJSON
		Canceled bool `json:"canceled"` // a page without meaning, in records that release 0.8 has stored
	}
	switch err = decode(value, MaxValue, &v); {
	case err != nil, v.Canceled:
	case v.Disputed != "":
		page.disputed, err = parseRangeSet(v.Disputed, MaxValue/2)
	case len(v.Input) > 0:
		page.input = v.Input
	case v.Cells != "":
		page.cells, err = parseRangeSet(v.Cells, MaxValue/2)
	case v.Shares != "":
		page.shares, err = decodeShares(v.Shares)
	case len(v.Runs) == 0:
		var e End
		e, err = decodeEnd(value)
		page.found = e.Found
	case !format.HexInto(page.worker[:], v.Worker):
		err = refuse(nonce.Malformed, "worker %.80q is not 64 lowercase hex digits", v.Worker)
	default:
		page.runs, err = readRuns(v.Runs)
	}
	return page, err
}

func (h *outcomeHead) standalone() bool { return len(h.definition) > 0 }
