// This file holds the filter that disconnects nodes of other networks.

package p2phost

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/proto"

	"github.com/p2pnode/p2pnode/discovery"
	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// NetworkFilter disconnects nodes of other p2pnode networks, which typically arrive through a shared bootstrap address.
type NetworkFilter struct {
	host    host.Host
	network string
	code    string
	log     *slog.Logger
	dropped atomic.Uint64
}

// NewNetworkFilter returns a filter for a host in the named network. code is the error code that it logs.
func NewNetworkFilter(h host.Host, network, code string, log *slog.Logger) *NetworkFilter {
	return &NetworkFilter{host: h, network: network, code: code, log: log}
}

// Dropped returns the number of peers that the filter has disconnected.
func (s *NetworkFilter) Dropped() uint64 { return s.dropped.Load() }

// Run filters peers until ctx is done.
func (s *NetworkFilter) Run(ctx context.Context) error {
	sub, err := s.host.EventBus().Subscribe(new(event.EvtPeerIdentificationCompleted))
	if err != nil {
		return fmt.Errorf("watching for peers of other networks: %w", err)
	}
	defer sub.Close()
	for {
		select {
		case <-ctx.Done():
			return nil
		case e := <-sub.Out():
			identified := e.(event.EvtPeerIdentificationCompleted)
			if network, foreign := s.otherNetwork(identified.Protocols); foreign && !onlyFollows(identified.Protocols) {
				s.drop(identified.Peer, network)
			}
		}
	}
}

// otherNetwork reports whether the protocols are those of a node of another network, and returns that network's name.
func (s *NetworkFilter) otherNetwork(protocols []protocol.ID) (network string, foreign bool) {
	var others []string
	for _, id := range protocols {
		name, ours := strings.CutPrefix(string(id), addrs.ProtocolPrefix)
		if !ours {
			continue
		}
		if name, _, _ = strings.Cut(name, "/"); name == s.network {
			return "", false
		}
		others = append(others, name)
	}
	if len(others) == 0 {
		return "", false // another libp2p application, or a node that has not registered its protocols yet
	}
	return slices.Min(others), true
}

// onlyFollows reports whether the protocols are those of a follower. It stays connected, so that it can identify this node
// and report the mistake, and because its application may read this network too.
func onlyFollows(protocols []protocol.ID) bool {
	for _, id := range protocols {
		if strings.HasPrefix(string(id), addrs.ProtocolPrefix) && !discovery.IsFollowerProtocol(id) {
			return false
		}
	}
	return true
}

// Foreign reports whether p has been identified as a node of another network.
func (s *NetworkFilter) Foreign(p peer.ID) bool {
	protocols, _ := s.host.Peerstore().GetProtocols(p) // none if p is unknown
	_, foreign := s.otherNetwork(protocols)
	return foreign
}

// Reason returns why p is not part of this network. It returns "" if p is part of it or has not been identified yet.
func (s *NetworkFilter) Reason(p peer.ID) string {
	protocols, err := s.host.Peerstore().GetProtocols(p)
	if err != nil || len(protocols) == 0 {
		return ""
	}
	if network, foreign := s.otherNetwork(protocols); foreign {
		return fmt.Sprintf("%s belongs to network %.64q, this node to %q", p, network, s.network)
	}
	if !slices.ContainsFunc(protocols, func(id protocol.ID) bool { return strings.HasPrefix(string(id), addrs.ProtocolPrefix) }) {
		if slices.Contains(protocols, proto.ProtoIDv2Hop) {
			return fmt.Sprintf("%s is not a node of network %q but a relay: name it with --static-relay", p, s.network)
		}
		return fmt.Sprintf("%s is not a node of network %q: it does not support its protocols", p, s.network)
	}
	return ""
}

func (s *NetworkFilter) drop(p peer.ID, name string) {
	s.dropped.Add(1)
	s.log.Info("peer belongs to another network; connection closed", "peer", p, "network", name, "code", s.code)
	conns.Disconnect(s.host, p, network.ConnNoError)
}
