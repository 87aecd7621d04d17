package admission

// This file chooses the members that an invite or a link names.

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// longStanding is the age from which a member is not new, however old the others are. Guess.
const longStanding = 7 * 24 * time.Hour

// candidate is a member that may be named.
type candidate struct {
	id       peer.ID
	age      time.Duration // since it joined
	public   bool          // it has a public address
	self     bool
	forwards bool // it is known to forward the requests of joiners
}

// contacts returns the best of the members that are alive, permanent and have an address; see rank.
func (s *Service) contacts(
	ctx context.Context, members []replica.Member, addrs map[peer.ID][]multiaddr.Multiaddr,
) (best []peer.AddrInfo, err error) {
	joined, err := s.joinTimes(ctx)
	if err != nil {
		return nil, err
	}
	ephemeral := ephemeralMembers(s.Gate.List())
	var all []candidate
	for _, m := range members {
		isEphemeral := ephemeral[m.ID].Ephemeral
		switch {
		case m.Status != "alive", len(s.contactOf(m.ID, addrs).Addrs) == 0:
			continue
		case isEphemeral && !m.Self: // this node may be the only holder of a topic
			continue
		}
		c := candidate{id: m.ID, self: m.Self, public: slices.ContainsFunc(addrs[m.ID], isPublic)}
		if at, known := joined[m.ID]; known && !isEphemeral {
			c.age = max(0, time.Since(at)+m.Clock) // at is by the member's clock
		}
		forwards, _ := s.Host.Peerstore().SupportsProtocols(m.ID, invite.Protocol(s.Name)) // none if never connected
		c.forwards = len(forwards) > 0
		all = append(all, c)
	}
	rank(all)
	for _, c := range all[:min(len(all), tokenPeers)] {
		best = append(best, s.contactOf(c.id, addrs))
	}
	return best, nil
}

// rank sorts the candidates, the best first. Long-standing members come before new ones, which may
// only be visiting. A member is new if it is less than half as old as the oldest.
func rank(all []candidate) {
	var threshold time.Duration
	for _, c := range all {
		threshold = max(threshold, min(c.age/2, longStanding))
	}
	slices.SortFunc(all, func(a, b candidate) int {
		return cmp.Or(
			trueFirst(a.age >= threshold, b.age >= threshold),
			trueFirst(a.public, b.public),
			trueFirst(a.self, b.self),
			trueFirst(a.forwards, b.forwards),
			cmp.Compare(b.age, a.age),
		)
	})
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// joinTimes returns when each member wrote the oldest part of its description. Unlike the time for which this node has
// seen the member alive, that outlasts the restarts of both.
func (s *Service) joinTimes(ctx context.Context) (map[peer.ID]time.Time, error) {
	members, err := s.Replica.Topic(gossipstate.Members)
	if err != nil {
		return nil, err
	}
	values, err := members.List(ctx, replica.ListOptions{Prefix: "node."})
	joined := map[peer.ID]time.Time{}
	for _, v := range values {
		if v.Written.IsZero() {
			continue
		}
		if oldest, seen := joined[v.Owner]; !seen || v.Written.Before(oldest) {
			joined[v.Owner] = v.Written
		}
	}
	return joined, err
}

// contactOf returns a member with the addresses that are worth naming.
func (s *Service) contactOf(id peer.ID, addrs map[peer.ID][]multiaddr.Multiaddr) peer.AddrInfo {
	if id != s.Host.ID() {
		return peer.AddrInfo{ID: id, Addrs: tokenAddrs(addrs[id], memberAddrs)}
	}
	self := peer.AddrInfo{ID: id, Addrs: tokenAddrs(addrs[id], issuerAddrs)}
	s.addCircuits(&self)
	return self
}
