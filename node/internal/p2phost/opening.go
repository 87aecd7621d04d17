// This file holds back connections until the host has registered its protocols.

package p2phost

import (
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/control"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/identify"
)

// Opening is a connection gater that delays all connections until Open. A peer asks for the protocols only once, and libp2p may
// drop the pushes that announce later ones. The connections are not refused, because peers take a gater's refusal for that of a
// private network. It is safe for concurrent use.
type Opening struct {
	connmgr.ConnectionGater
	open chan struct{}
	once sync.Once
}

// NewOpening returns an Opening in front of next.
func NewOpening(next connmgr.ConnectionGater) *Opening {
	return &Opening{ConnectionGater: next, open: make(chan struct{})}
}

// Open lets the connections of n pass. It closes those whose peer may have stopped waiting for identify, so that it dials again.
// Call it also before n is closed. Further calls do nothing.
func (o *Opening) Open(n network.Network) {
	o.once.Do(func() {
		tooOld := time.Now().Add(-identify.DefaultTimeout / 2)
		n.Notify(&network.NotifyBundle{ConnectedF: func(_ network.Network, c network.Conn) {
			if c.Stat().Opened.Before(tooOld) {
				go c.Close()
			}
		}})
		close(o.open)
	})
}

// InterceptPeerDial implements connmgr.ConnectionGater.
func (o *Opening) InterceptPeerDial(p peer.ID) bool {
	<-o.open
	return o.ConnectionGater.InterceptPeerDial(p)
}

// InterceptUpgraded implements connmgr.ConnectionGater.
func (o *Opening) InterceptUpgraded(c network.Conn) (bool, control.DisconnectReason) {
	<-o.open
	return o.ConnectionGater.InterceptUpgraded(c)
}
