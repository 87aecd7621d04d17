package admission

// This file has an authority record in the access list which member each name belongs to.

import (
	"context"
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/node/internal/description"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

const (
	maxName = 64 // bytes
	// namesPause lets the names of members that join together share a commit. Guess.
	namesPause = 200 * time.Millisecond
)

// maintainNames assigns names whenever one appears, changes or becomes free. The periodic pass ends expired reservations.
func (s *Service) maintainNames(ctx context.Context) error {
	changed := make(chan struct{}, 1)
	follow := func(ctx context.Context) error {
		for e, err := range s.Replica.FollowMembers(ctx) {
			if err != nil {
				return err
			}
			if e.Old.Name != e.New.Name || e.Old.NameTaken != e.New.NameTaken {
				wait.Signal(changed)
			}
		}
		return nil
	}
	return feature.RunAll(ctx, follow, func(ctx context.Context) error {
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
			case <-time.After(maintainEvery):
			}
			if err := s.assignNames(ctx); err != nil {
				s.Log.Debug("cannot record the names of the members; will retry", "error", err)
			}
			wait.Sleep(ctx, namesPause)
		}
	})
}

// assignNames does nothing unless this node is an authority.
func (s *Service) assignNames(ctx context.Context) error {
	if self, err := replica.OwnerOf(s.Host.ID()); err != nil || !s.Gate.List().Authority(self) {
		return err
	}
	members, err := s.Replica.Members(ctx)
	if err != nil {
		return err
	}
	var claims []gossipstate.NameClaim
	for _, m := range members {
		owner, err := replica.OwnerOf(m.ID)
		if err != nil {
			return err
		}
		claims = append(claims, gossipstate.NameClaim{
			Owner: owner, Name: m.Name, Generation: m.Generation, Running: feature.Running(m),
		})
	}
	_, err = s.Replica.EditAccess(ctx, func(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
		return list.AssignNames(claims, nowMillis()), nil
	})
	return err
}

// checkName returns an error if o has a name that no invite can give.
func (o *Options) checkName() error {
	switch {
	case o.Name == "":
	case len(o.Name) > maxName || !description.Printable(o.Name):
		return fmt.Errorf("the name of a member must be printable and have at most %d bytes, unlike %.80q", maxName, o.Name)
	case o.Uses > 1:
		return fmt.Errorf("an invite with a name must have one use, not %d", o.Uses)
	}
	return nil
}

// checkNameFree returns an error if a member or an invite holds name.
func checkNameFree(list *gossipstate.Access, name string) error {
	assignee, held := list.NameHolder(name)
	switch {
	case !held:
		return nil
	case list.Member(assignee):
		id := replica.PeerOf(assignee).String()
		return feature.NewError("name-taken", nil, fmt.Sprintf("the name %q belongs to the member %s", name, id),
			"choose another name; to replace that member, first run: p2pnode access retire "+id)
	}
	id := invite.ID(assignee)
	return feature.NewError("name-taken", nil, fmt.Sprintf("the name %q is reserved by the invite %s", name, id),
		"choose another name, or first run: p2pnode access invite revoke "+id)
}
