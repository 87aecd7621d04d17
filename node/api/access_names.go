package api

// This file holds the handling of names in requests that change a member's rights.

import (
	"context"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

// namedMembers returns the members, including those of the access list that have a name but no state on this node.
func (s *Server) namedMembers(ctx context.Context) ([]replica.Member, error) {
	members, err := s.node.Replica().Members(ctx)
	if err != nil {
		return nil, s.fail(err, "")
	}
	list, err := s.node.Replica().Access(ctx)
	if err != nil {
		return nil, s.fail(err, "")
	}
	known := map[peer.ID]bool{}
	for _, m := range members {
		known[m.ID] = true
	}
	for _, r := range list.Rules {
		if r.Kind != gossipstate.RuleTakesPart || r.Name == "" {
			continue
		}
		if id := replica.PeerOf(r.Owner); !known[id] {
			members = append(slices.Clip(members), replica.Member{ID: id, Name: r.Name, Status: node.MemberAbsent})
		}
	}
	return members, nil
}

// checkUnambiguous returns an error if several members of any status have the name who. A request that removes something or
// changes rights must not guess between a machine and its replacement.
func (s *Server) checkUnambiguous(ctx context.Context, who string) error {
	if _, err := peer.Decode(who); err == nil || who == "" {
		return nil
	}
	members, err := s.namedMembers(ctx)
	if matches := choose(members, func(m replica.Member) bool { return strings.EqualFold(m.Name, who) }); len(matches) > 1 {
		return ambiguousPeer(who, matches)
	}
	return err
}

// memberName returns the name of a member, or "" if it is not known.
func (s *Server) memberName(ctx context.Context, id peer.ID) string {
	members, _ := s.namedMembers(ctx) // the ID alone identifies the member
	if i := slices.IndexFunc(members, func(m replica.Member) bool { return m.ID == id }); i >= 0 {
		return members[i].Name
	}
	return ""
}

// nameAndID describes a member for a message.
func (s *Server) nameAndID(ctx context.Context, id peer.ID) string {
	if name := s.memberName(ctx, id); name != "" {
		return name + " (" + id.String() + ")"
	}
	return id.String()
}
