// This file tracks whether a network with authorities refuses this node or follower.

package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// closedAsNonMember reports whether err means that the peer closed the connection or stream because this host is not a member.
func closedAsNonMember(err error) bool {
	return errors.Is(err, &network.ConnError{Remote: true, ErrorCode: network.ConnGated}) ||
		errors.Is(err, &network.StreamError{Remote: true, ErrorCode: network.StreamGated})
}

// noteRefusal handles a peer that has closed the connection instead of sending its list. versions are those of the
// authorities that the peer holds, or nil if it did not ask for this node's lists.
//
// A member with a newer list is believed unless an authority serves this node, because the members that serve it may
// have been removed too. Any other member may have other authorities, and is believed only while no member serves it.
func (r *Replica) noteRefusal(ctx context.Context, by peer.ID, versions *[]wire.Want) {
	r.do(ctx, func(t *loop) {
		list := t.access.list
		serves := func(l *link) bool { return l.admitsUs && l.peer != by }
		servesAsAuthority := func(l *link) bool { return serves(l) && isAuthority(list, l.peer) }
		switch {
		case list.Empty() && list.Authority(r.self): // it is waiting for its own list
		case !list.Empty() && !r.gate.Admits(by):
		case t.randomLink(servesAsAuthority) != nil:
		case holdsNewerList(list, t.members().state, by, versions):
			t.setRefused(true)
			t.refusedBy = by
		case t.randomLink(serves) == nil:
			t.setRefused(true)
		}
	})
}

func isAuthority(list *gossipstate.Access, p peer.ID) bool {
	id, err := OwnerOf(p)
	return err == nil && list.Authority(id)
}

// holdsNewerList reports whether p, which holds the given versions, is ahead of this node on any authority.
func holdsNewerList(list *gossipstate.Access, members *gossipstate.State, p peer.ID, versions *[]wire.Want) bool {
	if versions == nil {
		return false
	}
	if isAuthority(list, p) {
		return true // it does not name its own version to a non-member
	}
	return slices.ContainsFunc(*versions, func(w wire.Want) bool {
		d, _, _ := members.Digest(w.Owner)
		order := cmp.Or(cmp.Compare(w.Generation, d.Generation), cmp.Compare(w.Version, d.Version))
		return list.Authority(w.Owner) && order > 0
	})
}

// syncEndsRefusal reports whether a successful sync with p shows that this node is admitted. After a refusal under a
// newer list, only the refusing member or an authority can show that, until the list of this node changes.
func syncEndsRefusal(list *gossipstate.Access, refusedBy, p peer.ID) bool {
	return refusedBy == "" || refusedBy == p || isAuthority(list, p)
}

// setRefused records whether the network refuses this host, and logs the start of a refusal.
func (t *loop) setRefused(refused bool) {
	switch {
	case refused == t.isRefused():
	case !refused:
		t.refused, t.refusedBy = make(chan struct{}), ""
	case t.r.follows:
		close(t.refused)
		t.r.log.Warn("this follower is not admitted", "error", t.r.notAdmitted())
	default:
		close(t.refused)
		t.r.log.Warn("this node is not admitted; until it is, no other node receives its writes", "error", t.r.notAdmitted())
	}
}

func (t *loop) isRefused() bool {
	select {
	case <-t.refused:
		return true
	default:
		return false
	}
}

// notAdmitted returns the error of a host that the network refuses.
func (r *Replica) notAdmitted() error {
	if _, err := OwnerOf(r.host.ID()); err != nil {
		return fmt.Errorf("%w: network %q admits only members, and a member needs an Ed25519 key, which %s does not have",
			ErrNotAdmitted, r.cfg.Network, r.host.ID())
	}
	return fmt.Errorf("%w: network %q admits only members; ask an authority to run p2pnode access grant %s", ErrNotAdmitted, r.cfg.Network, r.host.ID())
}
