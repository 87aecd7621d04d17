package miner

// This file follows the Bitcoin node's templates.

import (
	"context"
	"errors"
	"time"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/bitcoin"
	"github.com/p2pnode/p2pnode/node"
)

// Both are guesses.
const (
	refreshEvery = 5 * time.Second        // for new transactions, which end a long poll only after about a minute
	pollEvery    = 250 * time.Millisecond // for a new tip, while there is no long poll
)

// update is a new template, or the reason why there is none.
type update struct {
	template *bitcoin.Template
	err      error
}

// adopt makes t the current template. Each tip has its own requests and channel, so that a late reply cannot bring an old tip back.
func (m *miner) adopt(ctx context.Context, t *bitcoin.Template) {
	if m.template == nil || m.template.Parent != t.Parent {
		m.unfollow()
		updates := make(chan update)
		ctx, m.unfollow = context.WithCancel(ctx)
		m.updates = updates
		m.tasks.Go(func() { followTip(ctx, m.Bitcoin, t.LongPollID, updates) })
		m.tasks.Go(func() { refresh(ctx, m.Bitcoin, updates) })
	}
	m.template, m.report.Height = t, t.Height
	m.retireOutdated(t)
}

func followTip(ctx context.Context, c *bitcoin.Client, longPollID string, updates chan<- update) {
	for more := true; more; more = sleep(ctx, pollEvery) {
		t, err := c.Template(ctx, longPollID)
		if err != nil && longPollID != "" { // a proxy may have ended only the long poll
			t, err = c.Template(ctx, "")
		}
		if send(ctx, updates, update{t, err}); err == nil {
			longPollID = t.LongPollID
		}
	}
}

func refresh(ctx context.Context, c *bitcoin.Client, updates chan<- update) {
	for sleep(ctx, refreshEvery) {
		t, err := c.Template(ctx, "")
		send(ctx, updates, update{t, err})
	}
}

func send(ctx context.Context, updates chan<- update, u update) {
	select {
	case updates <- u:
	case <-ctx.Done():
	}
}

// sleep reports whether d has passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// fetch adopts the current template. After an outage it first checks that the Bitcoin node is still on the same chain.
func (m *miner) fetch(ctx context.Context) error {
	if m.outage != nil {
		chain, err := m.Bitcoin.Chain(ctx)
		if err != nil {
			return err
		}
		if chain.Name != m.report.Chain {
			return node.NewError(node.CodeBitcoinUnsupported, nil, "the Bitcoin node has changed from "+m.report.Chain+" to "+chain.Name, "")
		}
	}
	t, err := m.Bitcoin.Template(ctx, "")
	if err == nil {
		m.outage = nil
		m.adopt(ctx, t)
	}
	return err
}

// tolerate begins an outage for an error that a restart of the Bitcoin node can cause, and returns all others.
func (m *miner) tolerate(err error) error {
	e, ok := errors.AsType[*bitcoin.Error](err)
	if !ok || !e.Temporary() {
		return err
	}
	m.unfollow()
	m.template, m.updates, m.outage = nil, nil, e
	return nil
}
