package board

import (
	"errors"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// listKind is a kind for tests: the payload lists the nonces that are hits, one byte each, counted from 0.
type listKind struct{}

func (listKind) Name() string { return "list" }

func (listKind) Complete(j *nonce.Job) error {
	if j.Target == (nonce.Target{}) {
		j.Target = nonce.Target{0: 1}
	}
	_, err := listKind{}.Open(j)
	return err
}

func (listKind) Open(j *nonce.Job) (nonce.Problem, error) {
	if slices.Contains(j.Payload, 255) {
		return nil, errors.New("255 is not searched")
	}
	return list(j.Payload), nil
}

type list []byte

func (l list) Scan(r nonce.Range) (nonce.Result, bool) {
	for n := r.Start; n < r.End; n++ {
		if h, ok := l.Verify(n); ok {
			return nonce.Result{Nonce: n, Hash: h}, true
		}
	}
	return nonce.Result{}, false
}

func (l list) Verify(n uint64) (nonce.Hash, bool) {
	return hashOf(n), n < 256 && slices.Contains(l, byte(n))
}

func (l list) Rate() float64 { return 100 }

func hashOf(n uint64) nonce.Hash { return nonce.Hash{0: byte(n), 1: byte(n >> 8)} }

var t0 = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func id(n byte) nonce.ID { return nonce.ID{0: n, 31: 1} }

func participants(ids ...byte) []nonce.Worker {
	var w []nonce.Worker
	for _, n := range ids {
		w = append(w, nonce.Worker{ID: id(n)})
	}
	return w
}

// hundred returns a job of 100 nonces in 20 cells, in which 42 and 77 are hits.
func hundred(change ...func(*nonce.Job)) nonce.Job {
	j := nonce.Job{Kind: "list", Payload: []byte{42, 77}, Range: nonce.Range{End: 100}, Target: nonce.Target{0: 1}, Stop: nonce.First, Cell: 5, Submitted: t0}
	for _, c := range change {
		c(&j)
	}
	return j
}

func all(j *nonce.Job) { j.Stop = nonce.All }
