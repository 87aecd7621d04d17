package admission

// This file makes sure that every member can enforce the role read-only.

import (
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

const upgradeHint = "upgrade those members to 0.4 or later, or retire them"

// CheckReadOnly returns an error if a member other than except would treat a read-only member as an ordinary one.
func (s *Service) CheckReadOnly(ctx context.Context, except peer.ID) error {
	if s.Gate == nil {
		return replica.ErrOpenNetwork
	}
	members, err := s.Replica.Members(ctx)
	if err != nil {
		return err
	}
	older, err := s.olderWriters(ctx, members, except)
	if err != nil || older == "" {
		return err
	}
	return feature.NewError("read-only-not-enforced", nil,
		"members of an older release would accept the writes of a read-only member: "+older, upgradeHint)
}

// olderWriters lists the members, of any status, that run an older release and are not read-only themselves.
func (s *Service) olderWriters(ctx context.Context, members []replica.Member, except peer.ID) (string, error) {
	older, err := s.Replica.OlderMembers(ctx)
	older = slices.DeleteFunc(older, func(id peer.ID) bool { return id == except || s.Replica.ReadOnly(id) })
	return feature.JoinLimited(older, func(id peer.ID) string { return feature.LabelOf(id, members) }), err
}

// reportReadOnly warns of older members that have joined, or were rolled back, after a member was made read-only.
func (s *Service) reportReadOnly(ctx context.Context, r *feature.Report) error {
	list := s.Gate.List()
	invited := slices.ContainsFunc(list.Invites(), func(i gossipstate.Invite) bool {
		return i.ReadOnly && i.Status(nowMillis()) == gossipstate.InviteOpen
	})
	if !invited && len(list.Writers().ReadOnlyMembers()) == 0 {
		return nil
	}
	older, err := s.olderWriters(ctx, r.Members, s.Host.ID())
	if older != "" {
		p := feature.Warn("read-only-not-enforced",
			"members of an older release accept the writes of read-only members: "+older, upgradeHint)
		r.AddProblems(p)
		r.Add(p.Check("read-only"))
	}
	return err
}
