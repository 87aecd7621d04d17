package admission

// This file makes the link to a topic.

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Link returns the link to a topic. addrs are those that the members advertise, chosen ones first.
func (s *Service) Link(ctx context.Context, topic string, addrs map[peer.ID][]multiaddr.Multiaddr) (invite.Link, error) {
	view, err := s.Replica.Access(ctx)
	if err != nil {
		return invite.Link{}, err
	}
	if err := s.checkLinkable(topic); err != nil {
		return invite.Link{}, err
	}
	link := invite.Link{Network: s.Name, Topic: topic, Authorities: view.Authorities}
	holds := func(m replica.Member) bool { return slices.Contains(m.Topics, topic) }
	if link.Peers, err = s.contacts(ctx, addrs, holds); err != nil {
		return invite.Link{}, err
	}
	if slices.Contains(s.Replica.Topics(), topic) {
		s.addCircuits(&link.Peers[0])
	} else {
		link.Peers = link.Peers[1:]
	}
	link.Peers = slices.DeleteFunc(link.Peers, func(p peer.AddrInfo) bool { return len(p.Addrs) == 0 })
	if len(link.Peers) == 0 {
		return invite.Link{}, feature.NewError("not-found", nil, fmt.Sprintf("no live member with an address holds topic %.80q", topic),
			"'p2pnode topics' lists the topics; a member that advertises no address needs network.address")
	}
	return link, nil
}

// checkLinkable returns why this node cannot give subscribers a link to topic.
func (s *Service) checkLinkable(topic string) error {
	switch {
	case s.Gate == nil:
		return nil
	case s.Replica.IsReader() || !s.Gate.Admits(s.Host.ID()):
		return feature.NewError("not-allowed", nil, "this node is not a member, and so does not know the members' addresses",
			"ask a member for the link")
	case s.Gate.List().Publishes(topic):
		return nil
	}
	detail := fmt.Sprintf("topic %.80q is not published, so only members can read it", topic)
	if published := s.Gate.List().Published(); len(published) > 0 {
		detail += "; published topics: " + strings.Join(published, ", ")
	}
	return feature.NewError("not-allowed", nil, detail, "run 'p2pnode access publish TOPIC' on an authority, or use an invite")
}
