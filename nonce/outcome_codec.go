package nonce

// This file holds the encoding of outcome records.

import (
	"encoding/hex"
	"slices"
)

// maxOutcomePages bounds the keys of one outcome record. They hold the results of about 64 workers at their limit.
const maxOutcomePages = 128

// outcomeHead is page 0 of an outcome record. The other pages hold the results, each in the form of an End.
type outcomeHead struct {
	done    uint64 // nonces searched
	results uint64 // in the other pages
	failed  RangeSet
	err     string // see ProgramProgress.Error
	errBy   ID
	waived  bool

	// These are set if the record replaces the definition of a submitter that has gone.
	submitter  ID
	definition []byte
}

type outcomeJSON struct {
	Done       decimal `json:"done"`
	Results    decimal `json:"results"`
	Failed     string  `json:"failed,omitempty"`
	Error      string  `json:"error,omitempty"`
	ErrorBy    string  `json:"error_by,omitempty"`
	Waived     bool    `json:"waived,omitempty"`
	Submitter  string  `json:"submitter,omitempty"`
	Definition []byte  `json:"definition,omitempty"`
}

// encodeOutcome returns the pages of an outcome record, or nil if it exceeds the limits.
func encodeOutcome(h outcomeHead, found []Result) [][]byte {
	v := outcomeJSON{Done: decimal(h.done), Results: decimal(h.results), Failed: h.failed.String(), Error: h.err, Waived: h.waived}
	if h.err != "" {
		v.ErrorBy = hex.EncodeToString(h.errBy[:])
	}
	if h.standalone() {
		v.Submitter, v.Definition = hex.EncodeToString(h.submitter[:]), h.definition
	}
	pages := [][]byte{encode(v)}
	for len(found) > 0 {
		n := fitInPage(found)
		pages, found = append(pages, EncodeEnd(End{Found: found[:n]})), found[n:]
	}
	if len(pages) > maxOutcomePages || slices.ContainsFunc(pages, func(page []byte) bool { return len(page) > MaxValue }) {
		return nil
	}
	return pages
}

// fitInPage returns how many of the first results go into one page; at least one.
func fitInPage(found []Result) (n int) {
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
	h = outcomeHead{done: uint64(v.Done), results: uint64(v.Results), err: v.Error, waived: v.Waived, definition: v.Definition}
	switch h.failed, err = ParseRangeSet(v.Failed, MaxFailedCells); {
	case err != nil:
	case h.failed.Len() > MaxFailedCells:
		err = refuse(TooManyCells, "%d failed cells, at most %d", h.failed.Len(), MaxFailedCells)
	case h.err != failureText(h.err):
		err = refuse(Malformed, "error is not printable text of at most %d bytes", MaxFailureText)
	case h.err != "" && !hexInto(h.errBy[:], v.ErrorBy), h.standalone() && !hexInto(h.submitter[:], v.Submitter):
		err = refuse(Malformed, "error_by or submitter is not 64 lowercase hex digits")
	}
	return h, err
}

func (h *outcomeHead) standalone() bool { return len(h.definition) > 0 }
