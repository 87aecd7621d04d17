// This file tracks whether a network with authorities refuses this node or follower.

package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
)

// closedAsNonMember reports whether err means that the peer closed the connection because this host is not a member.
func closedAsNonMember(err error) bool {
	return errors.Is(err, &network.ConnError{Remote: true, ErrorCode: network.ConnGated})
}

// noteRefusal handles a peer that has closed the connection instead of sending its list. A node that holds a list believes only a
// member, and only while no other member serves it: one peer may have other authorities.
func (r *Replica) noteRefusal(ctx context.Context, by peer.ID) {
	r.do(ctx, func(t *loop) {
		if t.access.list.Empty() && t.access.list.Authority(r.self) {
			return // it is waiting for its own list
		}
		if (t.access.list.Empty() || r.gate.Admits(by)) && t.randomLink(func(l *link) bool { return l.admitsUs && l.peer != by }) == nil {
			t.setRefused(true)
		}
	})
}

// setRefused records whether the network refuses this host, and logs the start of a refusal.
func (t *loop) setRefused(refused bool) {
	switch {
	case refused == t.isRefused():
	case !refused:
		t.refused = make(chan struct{})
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
