// Package miner gives the blocks of a Bitcoin node's templates to the workers of a network, and submits those that they solve.
//
// A solved block survives the restart of any process. Each block is on disk before the workers get its header, the node keeps a result
// until the miner has stored it, and the miner keeps the block until the Bitcoin node has given a verdict.
package miner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/bitcoin"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// All are guesses.
const (
	maxRejections = 3                // in a row
	nodeTimeout   = 10 * time.Second // after which the miner attends to the Bitcoin node again
	stopTimeout   = 3 * time.Second  // for withdrawing the jobs, which otherwise expire

	// resumeWithin is the age up to which the candidates of a killed run are searched on. That also recovers a result that was lost.
	resumeWithin = 10 * time.Minute
)

// Config configures Run. All fields but Blocks are required.
type Config struct {
	Node      *api.Client // with api.Client.WithReconnect, the miner outlives restarts of the node
	Bitcoin   *bitcoin.Client
	Address   string // receives the rewards
	StateFile string
	Blocks    uint64 // accepted blocks after which Run returns; 0 for no limit

	// These are called on the goroutine of Run, and their errors end it.
	OnStatus func(Status) error // about once a second, and after each change
	OnBlock  func(Outcome) error
}

// Status is the state of a miner.
type Status struct {
	api.MiningReport
	Rate    float64  `json:"rate"` // hashes per second
	Workers int      `json:"workers"`
	Pending int      `json:"pending"` // solved blocks that wait for the Bitcoin node
	Waiting *Waiting `json:"waiting,omitempty"`
}

// Waiting is why mining makes no progress.
type Waiting struct {
	Cause  string `json:"cause"` // an error code, or the cause of a waiting job
	Detail string `json:"detail"`
	Hint   string `json:"hint"`
}

// Outcome is what became of a solved block.
type Outcome struct {
	Verdict bitcoin.Verdict `json:"verdict"`
	Height  int             `json:"height"`
	Hash    string          `json:"hash"`
	Reason  string          `json:"reason,omitempty"` // the Bitcoin node's text
}

// miner belongs to the goroutine of Run. Its tasks use only Config.
type miner struct {
	Config
	payout     []byte
	journal    *journal
	candidates []*candidate
	report     api.MiningReport
	rejections int       // in a row
	view       api.Miner // the node's last answer

	template *bitcoin.Template // nil during an outage
	outage   *bitcoin.Error    // of the Bitcoin node
	updates  <-chan update
	unfollow context.CancelFunc
	tasks    sync.WaitGroup
}

// Run mines until cfg.Blocks are accepted, ctx ends or there is an error. Both nodes must answer at the start; later it waits for them.
// It returns the last status, which is zero if mining has not begun.
func Run(ctx context.Context, cfg Config) (Status, error) {
	status, err := run(ctx, cfg)
	return status, WithCode(err)
}

func run(ctx context.Context, cfg Config) (Status, error) {
	m := &miner{Config: cfg, unfollow: func() {}}
	defer m.tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	chain, err := cfg.Bitcoin.Chain(ctx)
	if err != nil {
		return Status{}, err
	}
	m.report.Chain = chain.Name
	if m.payout, err = bitcoin.PayoutScript(cfg.Address, chain); err != nil {
		return Status{}, err
	}
	if m.journal, m.candidates, err = openJournal(cfg.StateFile, chain.Name); err != nil {
		return Status{}, err
	}
	defer m.journal.db.Close()
	view, err := m.look(ctx, false)
	if err != nil {
		return Status{}, err
	}
	for _, c := range m.candidates {
		c.retired = time.Since(c.Built) > resumeWithin
	}
	m.absorb(view)
	if err := m.fetch(ctx); err != nil {
		return Status{}, err
	}
	for err == nil && !m.done() {
		err = cmp.Or(m.step(ctx), ctx.Err())
	}
	return m.stop(ctx), err
}

func (m *miner) done() bool { return m.Blocks > 0 && uint64(m.report.Accepted) >= m.Blocks }

// step submits the solved blocks, renews the jobs and waits for the next event.
func (m *miner) step(ctx context.Context) error {
	if err := m.tolerate(m.catchUp(ctx)); err != nil || m.done() {
		return err
	}
	if err := m.plan(time.Now()); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	if err := m.publish(limited, false); err != nil && limited.Err() == nil {
		return err
	} else if err != nil {
		m.view.Rate, m.view.Workers = 0, 0
	}
	if err := m.OnStatus(m.status()); err != nil {
		return err
	}
	return m.wait(ctx)
}

// catchUp reconnects to the Bitcoin node if necessary, submits the solved blocks, and gets the template that follows them.
func (m *miner) catchUp(ctx context.Context) error {
	if m.outage != nil {
		if err := m.fetch(ctx); err != nil { // a node that is behind would take a good block for an orphan
			return err
		}
	}
	if !slices.ContainsFunc(m.candidates, (*candidate).solved) {
		return nil
	}
	if err := m.submitSolved(ctx); err != nil || m.done() {
		return err
	}
	return m.fetch(ctx)
}

func (m *miner) submitSolved(ctx context.Context) error {
	for {
		i := slices.IndexFunc(m.candidates, (*candidate).solved)
		if i < 0 {
			return nil
		}
		block := &m.candidates[i].Block
		verdict, reason, err := m.Bitcoin.Submit(ctx, block)
		if err != nil {
			return err
		}
		m.candidates = slices.Delete(m.candidates, i, i+1)
		if err := m.count(Outcome{verdict, block.Height, block.Hash().String(), reason}); err != nil {
			return err
		}
	}
}

func (m *miner) count(o Outcome) error {
	switch o.Verdict {
	case bitcoin.Accepted:
		m.report.Accepted, m.rejections = m.report.Accepted+1, 0
	case bitcoin.Stale:
		m.report.Stale++
	case bitcoin.Rejected:
		m.report.Rejected, m.rejections = m.report.Rejected+1, m.rejections+1
	}
	if err := m.OnBlock(o); err != nil || m.rejections < maxRejections {
		return err
	}
	return node.NewError(node.CodeBitcoinRejected, nil, fmt.Sprintf("the Bitcoin node rejected %d blocks in a row: %q", m.rejections, o.Reason),
		"see its log; its chain may have other rules than Bitcoin")
}

// publish saves the candidates, and then gives them to the node. last withdraws all jobs instead.
func (m *miner) publish(ctx context.Context, last bool) error {
	if err := m.journal.save(m.candidates); err != nil {
		return err
	}
	spec := m.spec()
	if last {
		spec.Headers, spec.Last = nil, true
	}
	return m.Node.Retry(ctx, func(ctx context.Context, c *api.Client) error {
		view, err := c.Mine(ctx, spec)
		if err == nil {
			m.absorb(view)
		}
		return err
	})
}

// look returns the node's view of this miner.
func (m *miner) look(ctx context.Context, wait bool) (view api.Miner, err error) {
	err = m.Node.Retry(ctx, func(ctx context.Context, c *api.Client) error {
		all, err := c.Miners(ctx, wait)
		if len(all) == 0 {
			return cmp.Or(err, errors.New("the node does not list itself as a miner"))
		}
		view = all[0]
		return nil
	})
	return view, err
}

// wait returns when there is a new template or a job has ended, and otherwise after about a second.
func (m *miner) wait(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	var view api.Miner
	answered := make(chan error, 1)
	m.tasks.Go(func() {
		var err error
		view, err = m.look(limited, true)
		answered <- err
	})
	select {
	case u := <-m.updates:
		if u.err != nil {
			return m.tolerate(u.err)
		}
		m.adopt(ctx, u.template)
	case err := <-answered:
		if err == nil {
			m.absorb(view)
		} else if limited.Err() == nil {
			return err
		}
	}
	return nil
}

// stop withdraws the jobs, submits the blocks that were solved at the last moment, and returns the last status. The next run does
// whatever fails here.
func (m *miner) stop(ctx context.Context) Status {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	last := m.view
	if m.publish(ctx, true) == nil {
		m.candidates = slices.DeleteFunc(m.candidates, func(c *candidate) bool { return !c.Solved })
		if m.outage == nil {
			_ = m.submitSolved(ctx)
		}
		_ = m.publish(ctx, true)
	}
	m.view = last
	return m.status()
}

func (m *miner) status() Status {
	s := Status{MiningReport: m.report, Rate: m.view.Rate, Workers: m.view.Workers}
	for _, c := range m.candidates {
		if c.Solved {
			s.Pending++
		}
	}
	if e := m.outage; e != nil {
		s.Waiting = &Waiting{codes[e.Cause], e.Detail, e.Hint}
	} else if jobs := m.view.Jobs; len(jobs) > 0 && jobs[len(jobs)-1].Job.Waiting != nil {
		w := jobs[len(jobs)-1].Job.Waiting
		s.Waiting = &Waiting{w.Cause, w.Detail, w.Hint}
	}
	return s
}
