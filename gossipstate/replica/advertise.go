// This file holds the publication of the host's addresses, for Config.AdvertiseAddrs.

package replica

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/record"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
)

// advertiseRetry is the delay before a failed publication of the host's addresses is retried (guess).
const advertiseRetry = time.Minute

// advertiseAddrs publishes the host's signed peer record, and again whenever it changes, until ctx ends.
func (r *Replica) advertiseAddrs(ctx context.Context) {
	if r.awaitReady(ctx) != nil { // before subscribing, because an unread subscription blocks the host
		return
	}
	sub, err := r.host.EventBus().Subscribe(new(event.EvtLocalAddressesUpdated))
	if err != nil {
		r.log.Warn("cannot watch the host's addresses; they are not published", "error", err)
		return
	}
	defer sub.Close()
	var signed *record.Envelope
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-retry:
		case e := <-sub.Out(): // the first event carries the current addresses
			signed = e.(event.EvtLocalAddressesUpdated).SignedPeerRecord
		}
		failing := retry != nil
		retry = nil
		if signed == nil {
			continue
		}
		addrs, err := signed.Marshal()
		if err == nil {
			err = r.describe(ctx, Description{Addrs: addrs}, func(key string) bool { return key == holder.KeyAddrs })
		}
		if err != nil && ctx.Err() == nil {
			if !failing {
				r.log.Warn("cannot publish this node's addresses; will retry", "error", err, "every", advertiseRetry)
			}
			retry = time.After(advertiseRetry)
		}
	}
}
