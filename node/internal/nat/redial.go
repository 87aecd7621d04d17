// This file starts the running dials again when the machine has joined a network.

package nat

import (
	"context"
	"errors"
	"sync"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/discovery/conns"
)

// errRestarted is the cause with which restartDials cancels a dial.
var errRestarted = errors.New("the machine has a new address")

// redialingHost can start all its dials again, without their callers noticing.
//
// libp2p's dials of one peer share their failures while any of them runs. Suppose that a lookup dials a neighbour while a laptop is
// between two networks: the relay's address fails at once, and a direct one hangs. Until that has timed out, no other dial tries the
// relay, and the neighbour declares the laptop dead. So all dials must have ended before the first one starts again.
type redialingHost struct {
	confirmingHost

	mu    sync.Mutex
	round *dialRound
}

// dialRound holds the dials that began between two restarts.
type dialRound struct {
	open    chan struct{}                         // closed when the dials of the previous round have ended
	cancels map[*context.CancelCauseFunc]struct{} // of the running dials; guarded by redialingHost.mu
	running sync.WaitGroup
}

func newDialRound() *dialRound {
	return &dialRound{open: make(chan struct{}), cancels: map[*context.CancelCauseFunc]struct{}{}}
}

func newRedialingHost(h confirmingHost) *redialingHost {
	first := newDialRound()
	close(first.open)
	return &redialingHost{confirmingHost: h, round: first}
}

func (h *redialingHost) Connect(ctx context.Context, info peer.AddrInfo) error {
	return h.dial(ctx, func(ctx context.Context) error { return h.confirmingHost.Connect(ctx, info) })
}

func (h *redialingHost) NewStream(ctx context.Context, p peer.ID, ids ...protocol.ID) (s network.Stream, err error) {
	if h.Network().Connectedness(p) == network.Connected {
		return h.confirmingHost.NewStream(ctx, p, ids...)
	}
	err = h.dial(ctx, func(ctx context.Context) (err error) {
		s, err = h.confirmingHost.NewStream(ctx, p, ids...)
		return err
	})
	return s, err
}

// dial calls attempt, and calls it again whenever restartDials has cancelled it.
func (h *redialingHost) dial(ctx context.Context, attempt func(context.Context) error) error {
	for {
		interruptible, leave := h.enter(ctx)
		err := attempt(interruptible)
		leave()
		restarted := ctx.Err() == nil && errors.Is(context.Cause(interruptible), errRestarted)
		if err == nil || !restarted {
			return err
		}
	}
}

// enter adds a dial to the current round until leave is called, and waits for the round to open.
func (h *redialingHost) enter(ctx context.Context) (interruptible context.Context, leave func()) {
	interruptible, cancel := context.WithCancelCause(ctx)
	h.mu.Lock()
	round := h.round
	round.cancels[&cancel] = struct{}{}
	round.running.Add(1)
	h.mu.Unlock()
	select {
	case <-round.open:
	case <-interruptible.Done():
	}
	return interruptible, func() {
		cancel(nil)
		h.mu.Lock()
		delete(round.cancels, &cancel)
		h.mu.Unlock()
		round.running.Done()
	}
}

// restartDials ends the running dials, forgets the failures of earlier ones, and lets the dials start again. A dial that would have
// succeeded only repeats its handshake. Calls must not overlap.
func (h *redialingHost) restartDials() {
	next := newDialRound()
	defer close(next.open)
	h.mu.Lock()
	previous := h.round
	h.round = next
	for cancel := range previous.cancels {
		(*cancel)(errRestarted)
	}
	h.mu.Unlock()
	previous.running.Wait()
	for _, p := range h.Peerstore().PeersWithAddrs() {
		conns.ClearBackoff(h, p)
	}
}
