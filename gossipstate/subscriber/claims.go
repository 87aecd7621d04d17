// This file keeps the subscriptions of one process from sharing what would mix up their networks.

package subscriber

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// claims holds what the open subscriptions use exclusively: a *store.Store, a nameClaim or a pubsubClaim.
var claims sync.Map

// nameClaim is the name of a network on a host. Protocol IDs and gossipsub topics depend only on that name.
type nameClaim struct {
	host network.Network
	name string
}

// pubsubClaim is the pubsub that Open has made on a host, which ends with its subscription.
type pubsubClaim struct{ host network.Network }

// claim reserves all of keys until Close, or none of them if one is taken.
func (s *Subscription) claim(keys ...any) bool {
	release := func(keys []any) error {
		for _, key := range keys {
			claims.Delete(key)
		}
		return nil
	}
	for i, key := range keys {
		if _, taken := claims.LoadOrStore(key, true); taken {
			_ = release(keys[:i])
			return false
		}
	}
	s.closers = append(s.closers, func() error { return release(keys) })
	return true
}

// claimStore fails unless cfg.Store is free, and is empty or belongs to the network of the link.
func (s *Subscription) claimStore(link invite.Link, cfg Config) error {
	if !s.claim(cfg.Store) {
		return fmt.Errorf("subscriber: another subscription is using %s; give each its own Config.Store", cfg.Store.Path())
	}
	var members []peer.ID
	for _, member := range link.Peers {
		members = append(members, member.ID)
	}
	err := replica.CheckStore(cfg.Store, "", link.Network, link.Authorities, members)
	if errors.Is(err, replica.ErrForeignStore) {
		return fmt.Errorf("%w; it is unchanged, and still opens with its own link; give this link another Config.Store", err)
	}
	return err
}

// claimHost reports whether the subscription can run on cfg.Host.
func (s *Subscription) claimHost(link invite.Link, cfg Config) bool {
	if slices.Contains(cfg.Host.Mux().Protocols(), replica.SyncProtocol(link.Network)) {
		return false // the application's replica would sync with the members of the link
	}
	name := nameClaim{cfg.Host.Network(), link.Network}
	if cfg.PubSub == nil {
		return s.claim(name, pubsubClaim{name.host})
	}
	isNeeded := func(topic string) bool {
		return topic == replica.GossipTopic(link.Network, link.Topic) || topic == replica.GossipTopic(link.Network, wire.Members)
	}
	return !slices.ContainsFunc(cfg.PubSub.GetTopics(), isNeeded) && s.claim(name)
}
