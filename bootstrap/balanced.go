// This file connects through an address that several peers share, as behind a load balancer or a virtual IP.
//
// libp2p dials only a known peer, and ends a handshake in which another one answers. So a dial of such an address is repeated until it
// reaches the expected peer. That takes about as many handshakes as there are peers.

package bootstrap

import (
	"context"
	"errors"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/sec"

	"github.com/p2pnode/p2pnode/discovery/conns"
)

// Both are guesses.
const (
	maxBalancedDials = 64 // in one attempt to reach a peer
	maxOwnAnswers    = 8  // in a row, after which an address is taken to lead only to this host
)

// DialFound calls dial for a peer that Identify has found, with the address at which that peer has answered. It repeats the call
// while other peers answer there.
func DialFound(h host.Host, found peer.AddrInfo, dial func(peer.AddrInfo) error) (err error) {
	found.Addrs = found.Addrs[:min(len(found.Addrs), 1)] // a silent transport would hold up each dial
	for range maxBalancedDials {
		conns.ClearBackoff(h, found.ID)
		if err = dial(found); !errors.As(err, new(sec.ErrPeerIDMismatch)) {
			break
		}
	}
	return err
}

// lookBeyondSelf repeats the handshake at an address at which this host has answered, and returns the first other peer, if any.
func lookBeyondSelf(ctx context.Context, h host.Host, info peer.AddrInfo) peer.ID {
	for range maxOwnAnswers - 1 {
		if id, err := presentedID(ctx, h, info.Addrs[0]); err == nil && id != h.ID() {
			return id
		}
	}
	return h.ID()
}
