package worker

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

// crowdedNode has no room for journal pages until it is cleared.
type crowdedNode struct {
	*node
	cleared atomic.Bool
}

func (*crowdedNode) FreeBytes(context.Context) (int, error) { return math.MaxInt, nil }

func (*crowdedNode) OverQuota(err error) bool { return errors.Is(err, ErrNoRoom) }

func (n *crowdedNode) Put(ctx context.Context, writes ...Write) error {
	for _, w := range writes {
		if strings.Contains(w.Key, "/journal/") && !w.Delete && !n.cleared.Load() {
			return ErrNoRoom
		}
	}
	return n.node.Put(ctx, writes...)
}

func TestWorkerWithFullQuotaDeclinesTheJob(t *testing.T) {
	for name, remedy := range map[string]func(*testing.T, *crowdedNode, *batch){
		"another worker": func(t *testing.T, n *crowdedNode, b *batch) { n.start(t, 3, b.worker(noCell)) },
		"room again":     func(_ *testing.T, n *crowdedNode, _ *batch) { n.cleared.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, b, self := newNetwork(), newBatch(true, 50, nonce.Program{Attempts: 1}), nonce.ID{1}
				cfg := Config{
					Self: self, Enabled: true, Threads: 1, Kinds: DefaultKinds(),
					Workers: func() []nonce.Worker { return n.workers(self) }, Trusted: func(nonce.ID) bool { return true },
				}
				b.worker(noCell)(&cfg)
				state := &crowdedNode{node: &node{network: n, self: self}}
				pool, err := New(cfg, state)
				require.NoError(t, err)
				n.setLive(self, true)
				go pool.Run(t.Context())

				submitter := n.start(t, 2, withProgram(nil), func(c *Config) { c.Enabled = false })
				id := submit(t, submitter, b.Job)
				settle(3 * parkedRetry)
				require.Equal(t, nonce.Full, progressOf(t, submitter, id).Waiting.Cause)
				remedy(t, state, b)
				settle(3 * parkedRetry)
				require.Equal(t, nonce.Done, progressOf(t, submitter, id).State)
				b.requireDone(t, submitter, id)

				settle(2*thinAfter + time.Minute)
				var left int
				require.NoError(t, pool.do(t.Context(), false, func(l *loop) { left = len(l.parked) + len(l.pending) }))
				require.Zero(t, left)
			})
		})
	}
}
