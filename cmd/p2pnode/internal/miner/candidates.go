package miner

// This file decides which blocks the workers search.

import (
	"bytes"
	"encoding/hex"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/bitcoin"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

// A job on the current tip is never withdrawn, because a result may be on its way. It gets a short range instead, so that new
// transactions soon reach the workers with the next job. The first three values are guesses.
const (
	jobSeconds     = 24      // of work in a job
	reserve        = 0.25    // the next job begins when this much of jobSeconds is left
	leastPerWorker = 1 << 27 // nonces in a job, while the rate is low
	allNonces      = 1 << 32
)

// candidate is a block that has been given to the workers. The journal stores its exported fields.
type candidate struct {
	Block   bitcoin.Block
	Payout  []byte
	Target  nonce.Target
	Nonces  uint64 // the end of its range
	Built   time.Time
	Expires time.Time // zero: never
	Solved  bool      // Block has its nonce, and waits for a verdict

	taken   uint64 // nonces that workers have searched or leased
	retired bool   // it is no longer searched, but the node may still report a result
}

func (c *candidate) header() string { return hex.EncodeToString(c.Block.Header()) }

func (c *candidate) solved() bool { return c.Solved }

func (c *candidate) searched() bool { return !c.Solved && !c.retired }

// retireOutdated retires the candidates that t makes obsolete.
func (m *miner) retireOutdated(t *bitcoin.Template) {
	for _, c := range m.candidates {
		if t.Revokes || c.Block.Parent() != t.Parent || c.Target != t.Target || !bytes.Equal(c.Payout, m.payout) {
			c.retired = true
		}
	}
}

// plan adds candidates until the workers have enough nonces in reserve. Each has a random extranonce, so that miners with the same
// address do not repeat each other's work.
func (m *miner) plan(now time.Time) error {
	jobs, open := 0, 0.0
	for _, c := range m.candidates {
		if c.retired = c.retired || !c.Expires.IsZero() && now.After(c.Expires); c.searched() {
			jobs, open = jobs+1, open+float64(c.Nonces-c.taken)
		}
	}
	wanted := max(jobSeconds*m.view.Rate, leastPerWorker*float64(max(1, m.view.Workers)))
	if m.view.Rate == 0 {
		wanted *= reserve // the first job only has to last until the rate is known
	}
	for t := m.template; t != nil && jobs < worker.MaxAttached && open < reserve*wanted; jobs++ {
		block, err := t.Build(m.payout, rand.Uint64())
		if err != nil {
			return err
		}
		c := &candidate{Block: block, Payout: m.payout, Target: t.Target, Nonces: uint64(min(wanted, allNonces)), Built: now, Expires: t.Expires}
		m.candidates, open = append(m.candidates, c), open+float64(c.Nonces)
	}
	return nil
}

// spec returns the request for the current candidates. They must have been saved, since the node then forgets their results.
func (m *miner) spec() api.MiningSpec {
	spec := api.MiningSpec{Client: m.journal.client, Report: m.report}
	idle := slices.ContainsFunc(m.candidates, (*candidate).solved) // a second block of the same height would be useless
	for _, c := range m.candidates {
		if c.searched() && !idle && len(spec.Headers) < worker.MaxAttached {
			spec.Headers = append(spec.Headers, api.MiningHeader{Header: c.header(), Range: api.Range{End: api.Uint64(c.Nonces)}, Target: c.Target.String()})
		}
	}
	for _, j := range m.view.Jobs {
		if len(j.Job.Found) > 0 {
			spec.Collected = append(spec.Collected, j.Header)
		}
	}
	return spec
}

// absorb takes the progress and the results from the node's view, and forgets the retired candidates whose jobs are gone.
func (m *miner) absorb(view api.Miner) {
	m.view = view
	m.candidates = slices.DeleteFunc(m.candidates, func(c *candidate) bool {
		i := slices.IndexFunc(view.Jobs, func(j api.MiningJob) bool { return j.Header == c.header() })
		if i < 0 || c.Solved {
			return c.retired && !c.Solved
		}
		job := &view.Jobs[i].Job
		c.taken, c.retired = min(c.Nonces, uint64(job.Done+job.Leased+job.Unconfirmed)), c.retired || job.Ended()
		if c.Solved = len(job.Found) > 0; c.Solved {
			c.Block.SetNonce(uint32(job.Found[0].Nonce))
		}
		return false
	})
}
