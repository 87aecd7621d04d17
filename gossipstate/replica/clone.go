package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiformats/go-multiaddr"
)

const (
	// ownDials is how many dials in a row must agree on which process answers. A single one can coincide with a dial from the
	// other process, or break before the listener has seen it.
	ownDials       = 3
	ownDialPause   = 100 * time.Millisecond // to twice that, between two of them
	ownDialTimeout = 3 * time.Second        // for one of them. Guess
)

var errInconclusive = errors.New("cannot tell which process answers")

// CheckOwnAddress finds out which process listens at addr, an IP address that is said to belong to this node's identity.
//
// It returns nil if that is this process, for example behind a forwarded port. If another process proves to have this node's key,
// the replica stops writing and the error wraps ErrIdentityConflict. Any other error means that the answer is not known yet. It needs
// a TwinGater in Config.Gater. It may be called before Run, but calls must not overlap.
func (r *Replica) CheckOwnAddress(ctx context.Context, addr multiaddr.Multiaddr) error {
	if local, err := r.host.Network().InterfaceListenAddresses(); err == nil && slices.ContainsFunc(local, addr.Equal) {
		return nil
	}
	gater, gated := r.cfg.Gater.(*TwinGater)
	if _, relayed := relayOf(addr); !gated || relayed || !gater.InterceptAddrDial(r.host.ID(), addr) {
		return errInconclusive
	}
	here := 0
	for i := range ownDials {
		reached, err := r.dialOwn(ctx, gater, addr, i > 0)
		if err != nil {
			return err
		}
		if reached {
			here++
		}
	}
	switch here {
	case ownDials:
		return nil
	case 0:
		r.cloneFound(ctx, addr)
		return fmt.Errorf("%w: it answers at %s", ErrIdentityConflict, addr)
	}
	return errInconclusive
}

// dialOwn connects to this node's identity at addr, and reports whether the connection arrived at this process. A listener notes such
// a connection in its gater before it closes it. Without an error, the listener has proved that it has the key.
func (r *Replica) dialOwn(ctx context.Context, gater *TwinGater, addr multiaddr.Multiaddr, pause bool) (here bool, err error) {
	if pause {
		select {
		case <-time.After(ownDialPause + rand.N(ownDialPause)):
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
	ctx, cancel := context.WithTimeout(ctx, ownDialTimeout)
	defer cancel()
	arrived := gater.expectOwnDial()
	err = r.knockAsSelf(ctx, addr)
	here = arrived()
	if here {
		return true, nil
	}
	return false, errors.Join(err, ctx.Err())
}

// knockAsSelf connects to this node's identity at addr, and waits until the listener has refused the connection or ctx ends.
func (r *Replica) knockAsSelf(ctx context.Context, addr multiaddr.Multiaddr) error {
	conn, err := r.connect(ctx, r.host.ID(), addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	_, _ = conn.AcceptStream() // the handshake ends here before it does at the listener
	return nil
}

// cloneFound stops all writes, because another process with this node's key listens at addr.
func (r *Replica) cloneFound(ctx context.Context, addr multiaddr.Multiaddr) {
	r.counters.one(CountIdentity, "stopped")
	r.log.Error("another process uses this identity: this node does not write", "address", addr)
	select { // not do, which would wait for Run to begin
	case r.commands <- func(t *table) { t.me.conflict = true }:
	case <-r.idle:
	case <-ctx.Done():
	}
}
