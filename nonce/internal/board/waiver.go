package board

import (
	"encoding/hex"
	"slices"

	"github.com/p2pnode/p2pnode/nonce"

	"github.com/p2pnode/p2pnode/nonce/internal/format"
)

// MaxWaived is the maximum number of workers in a waiver.
const MaxWaived = 512

type waiverJSON struct {
	Workers []string `json:"workers"`
}

// EncodeWaiver encodes a submitter's list of at most MaxWaived workers whose cells count without shares.
func EncodeWaiver(workers []nonce.ID) []byte {
	return encode(waiverJSON{Workers: encodeWorkers(workers)})
}

func encodeWorkers(workers []nonce.ID) []string {
	texts := make([]string, len(workers))
	for i, w := range workers {
		texts[i] = hex.EncodeToString(w[:])
	}
	return texts
}

// decodeWaiver decodes a waiver.
func decodeWaiver(value []byte) ([]nonce.ID, error) {
	var v waiverJSON
	if err := decode(value, MaxValue, &v); err != nil {
		return nil, err
	}
	return decodeWorkers(v.Workers, MaxWaived)
}

func decodeWorkers(texts []string, most int) ([]nonce.ID, error) {
	if len(texts) > most {
		return nil, refuse(nonce.TooLarge, "%d workers, at most %d", len(texts), most)
	}
	workers := make([]nonce.ID, len(texts))
	for i, text := range texts {
		if !format.HexInto(workers[i][:], text) {
			return nil, refuse(nonce.Malformed, "worker %.80q is not 64 lowercase hex digits", text)
		}
	}
	return workers, nil
}

func (b *Board) sayWaiver(r *record, value []byte) (err error) {
	r.waiver, r.waiverEpoch = nil, b.epoch
	if value != nil {
		r.waiver, err = decodeWaiver(value)
	}
	return err
}

// waiver returns the workers in the submitter's waiver.
func (j *job) waiver() []nonce.ID {
	if r := j.workers[j.submitter]; r != nil {
		return r.waiver
	}
	return nil
}

// Waiver returns the waiver that submitter should publish for its running job id, and the one that it has published.
//
// A waiver lets a job finish when no live worker can confirm the cells that lack shares: all workers are of a version without shares, or
// the only worker met a cell that has fewer than two. It lists the live workers that reported such cells. It is empty as soon as a worker
// can confirm one of them.
func (b *Board) Waiver(id nonce.JobID, submitter nonce.ID, workers []nonce.Worker) (want, have []nonce.ID) {
	j := b.jobs[id]
	if j == nil || !j.defined || j.submitter != submitter || !j.shares() {
		return nil, nil
	}
	have = j.waiver()
	if j.over() != 0 || j.contact.Behind {
		return have, have
	}
	confirmed := j.confirmed()
	if j.repeatable(j.reported.Subtract(confirmed), workers) {
		return nil, have
	}
	want = slices.Clone(have)
	for _, w := range workers {
		r := j.workers[w.ID]
		if r != nil && !r.disregarded && !r.done.Subtract(confirmed).Empty() && len(want) < MaxWaived && !slices.Contains(want, w.ID) {
			want = append(want, w.ID)
		}
	}
	return want, have
}

// repeatable reports whether one of workers could confirm one of cells.
func (j *job) repeatable(cells RangeSet, workers []nonce.Worker) bool {
	return slices.ContainsFunc(workers, func(w nonce.Worker) bool {
		r := j.workers[w.ID]
		return r != nil && r.proves() && !cells.Subtract(r.tested).Empty()
	})
}
