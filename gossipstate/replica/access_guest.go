// This file runs the access exchange on a host that belongs to an application. No connection is closed there, so the
// exchange is repeated on the same connection until both sides admit each other.

package replica

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/internal/wait"
)

// guestRetryMax is the longest time between two exchanges on one connection. Guess.
const guestRetryMax = 30 * time.Second

// exchangeAsGuest starts the exchange on the new connections of p, or on all of them if again is set. The application's
// own peers do not announce the protocol, and so are never asked.
func (t *loop) exchangeAsGuest(p peer.ID, again bool) {
	r := t.r
	if r.gate == nil || r.cfg.OwnsHost || !r.speaks(p, r.accessProtocol()) {
		return
	}
	for _, c := range r.bare.Network().ConnsToPeer(p) {
		running, known := t.exchanging[c]
		if running || (known && !again) {
			continue
		}
		t.exchanging[c] = true
		t.tasks.spawn(func(ctx context.Context) {
			r.exchangeUntilAdmitted(ctx, c)
			r.do(ctx, func(t *loop) { t.exchanging[c] = false })
		})
	}
}

func (r *Replica) exchangeUntilAdmitted(ctx context.Context, c network.Conn) {
	for delay := listRetry; !r.exchangeLists(ctx, c); delay = min(2*delay, guestRetryMax) {
		if c.IsClosed() || !wait.Sleep(ctx, delay) || c.IsClosed() {
			return
		}
	}
}
