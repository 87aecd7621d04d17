// This file reports to pubsub the peers that have written to it. Pubsub opens its stream to a peer only after an event
// of identify, which a plain subscriber need not serve, and only if the peer has an unlimited connection at that
// moment.

package peerstreams

import (
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// requestOutbound asks pubsub to open its stream, if the peer has written and is not written to.
func (r *remote) requestOutbound() {
	if r.in != nil && r.out == nil {
		r.in.needsOutbound = true
		wait.Signal(r.host.requested)
	}
}

// takeRequests returns an event for each peer for which requestOutbound has been called.
func (h *Host) takeRequests() (events []any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, r := range h.peers {
		if r.in != nil && r.in.needsOutbound {
			r.in.needsOutbound = false
			events = append(events, event.EvtPeerProtocolsUpdated{Peer: id, Added: []protocol.ID{r.in.Protocol()}})
		}
	}
	return events
}

// EventBus implements host.Host. The added events reach only pubsub, and not the host's other services.
func (h *Host) EventBus() event.Bus { return bus{h.Host.EventBus(), h} }

type bus struct {
	event.Bus
	host *Host
}

// Subscribe implements event.Bus. Pubsub has one subscription to changes of protocols, which also gets the requests.
func (b bus) Subscribe(types any, opts ...event.SubscriptionOpt) (event.Subscription, error) {
	sub, err := b.Bus.Subscribe(types, opts...)
	several, _ := types.([]any)
	if err != nil || !slices.ContainsFunc(several, isProtocolsUpdated) {
		return sub, err
	}
	ctx, stop := context.WithCancel(context.Background())
	merged := &subscription{Subscription: sub, out: make(chan any), stop: stop}
	go merged.forward(ctx, b.host)
	return merged, nil
}

func isProtocolsUpdated(eventType any) bool {
	_, is := eventType.(*event.EvtPeerProtocolsUpdated)
	return is
}

// subscription merges the events of the host with the requests.
type subscription struct {
	event.Subscription
	out  chan any
	stop context.CancelFunc
}

func (s *subscription) forward(ctx context.Context, h *Host) {
	for ctx.Err() == nil {
		var events []any
		select {
		case e := <-s.Subscription.Out():
			events = []any{e}
		case <-h.requested:
			events = h.takeRequests()
		case <-ctx.Done():
		}
		for _, e := range events {
			select {
			case s.out <- e:
			case <-ctx.Done():
			}
		}
	}
}

func (s *subscription) Out() <-chan any { return s.out }

func (s *subscription) Close() error {
	s.stop()
	return s.Subscription.Close()
}
