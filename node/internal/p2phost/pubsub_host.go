// This file keeps gossipsub from filling an address book of its own.

package p2phost

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/host"
)

// PubsubHost wraps the host that is given to gossipsub. gossipsub copies every peer's addresses into a second address book,
// which is unbounded and never drops them. That book serves only gossipsub's peer exchange, which is not used.
type PubsubHost struct{ host.Host }

// EventBus implements host.Host.
func (h PubsubHost) EventBus() event.Bus { return pubsubBus{h.Host.EventBus()} }

type pubsubBus struct{ event.Bus }

// Subscribe implements event.Bus. It withholds identify events from the subscriber that fills the address book, which is the
// only one that also subscribes to connectedness events.
func (b pubsubBus) Subscribe(types any, opts ...event.SubscriptionOpt) (event.Subscription, error) {
	several, _ := types.([]any)
	if slices.ContainsFunc(several, isOf[event.EvtPeerConnectednessChanged]) {
		types = slices.DeleteFunc(slices.Clone(several), isOf[event.EvtPeerIdentificationCompleted])
	}
	return b.Bus.Subscribe(types, opts...)
}

// isOf reports whether t is the bus's type token for events of type E.
func isOf[E any](t any) bool {
	_, is := t.(*E)
	return is
}
