package board

// This file holds the input of an exec job that runs its program for each item of a list. Item i is nonce i and cell i.

import (
	"crypto/sha256"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/nonce"

	"github.com/p2pnode/p2pnode/nonce/internal/format"
)

// Limits of lists. All are guesses.
const (
	inputPageBytes = 45 << 10
	maxInputPages  = nonce.MaxList/inputPageBytes + 1
)

type inputJSON struct {
	Input []byte `json:"input"`
}

// EncodeList returns the values of the pages with which a submitter publishes valid items.
func EncodeList(items []string) (pages [][]byte) {
	if len(items) == 0 {
		return nil
	}
	for chunk := range slices.Chunk(format.JoinList(items), inputPageBytes) {
		pages = append(pages, encode(inputJSON{chunk}))
	}
	return pages
}

type inputPage struct {
	text  []byte
	epoch uint64
}

func (b *Board) sayInput(r *record, n int, value []byte) error {
	delete(r.input, n)
	if value == nil {
		return nil
	}
	var v inputJSON
	if err := decode(value, MaxValue, &v); err != nil {
		return err
	}
	if r.input == nil {
		r.input = make(map[int]inputPage)
	}
	r.input[n], r.newInput = inputPage{v.Input, b.epoch}, true
	return nil
}

// isList reports whether j is a defined job with a list.
func (j *job) isList() bool { return j.program() != nil && j.program().HasList() }

// list returns the items of a defined job, or nil if it has none or some have not arrived.
func (j *job) list() []string {
	if r := j.workers[j.submitter]; j.items == nil && j.isList() && r != nil && r.newInput {
		var text []byte
		for n := range len(r.input) {
			text = append(text, r.input[n].text...)
		}
		j.items, r.newInput = j.parseList(text), false
	}
	return j.items
}

// parseList returns the items in text, or nil unless they are those of the defined job j.
func (j *job) parseList(text []byte) []string {
	if !j.isList() || sha256.Sum256(text) != j.program().List || uint64(strings.Count(string(text), "\n")) != j.def.Range.End {
		return nil
	}
	if items := nonce.SplitList(string(text)); nonce.CheckList(items) == nil {
		return items
	}
	return nil
}

// Items returns the list of the defined job id, or nil if it has none or some items have not arrived. The caller must not modify it.
func (b *Board) Items(id nonce.JobID) []string {
	if j := b.jobs[id]; j != nil {
		return j.list()
	}
	return nil
}
