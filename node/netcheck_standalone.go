// This file holds netcheck for a node that is not running.

package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"golang.org/x/sync/errgroup"
)

const (
	standaloneDialWait   = 16 * time.Second // for the first result of a bootstrap dial
	standaloneSettleWait = 6 * time.Second  // for a relay reservation or a confirmed address (guess)
	standalonePoll       = 50 * time.Millisecond
)

// NetcheckWithout is like Node.Netcheck for a node that is not running. It starts a temporary host with the node's
// configuration and its key, if one exists. The host connects to the bootstrap peers but does not join the network. about is
// the target peer with its addresses, or nil. If the node is running, the error is an *Error with the code data-dir-locked,
// because peers would mistake the temporary host for the node.
func NetcheckWithout(ctx context.Context, cfg Config, opts Options, about *peer.AddrInfo) (c Netcheck, err error) {
	if err := cfg.Validate(); err != nil {
		return Netcheck{}, err
	}
	n := newNode(cfg, opts)
	defer func() { err = errors.Join(err, n.Close()) }()
	if _, err := os.Stat(cfg.DataDir); err == nil { // do not create a missing directory
		if n.release, err = LockDir(cfg.DataDir, LockInfo{PID: os.Getpid(), Started: n.info.Started}); err != nil {
			return Netcheck{}, err
		}
	}
	key, err := LoadIdentity(cfg.IdentityPath())
	if errors.Is(err, fs.ErrNotExist) {
		key, _, err = crypto.GenerateEd25519Key(rand.Reader)
	}
	if err != nil {
		return Netcheck{}, fmt.Errorf("identity: %w", err)
	}
	if err := n.makeHost(key); err != nil {
		return Netcheck{}, err
	}
	if err := n.makeBootstrap(); err != nil {
		return Netcheck{}, err
	}
	inner, cancel := context.WithCancel(ctx)
	g, inner := errgroup.WithContext(inner)
	defer func() { cancel(); err = errors.Join(err, g.Wait()) }()
	g.Go(func() error { return n.bootstrap.Run(inner) })
	if n.nat != nil {
		g.Go(func() error { return n.nat.Run(inner) })
	}
	n.settle(inner)
	if about == nil {
		return n.Netcheck(ctx, "")
	}
	n.host.Peerstore().AddAddrs(about.ID, about.Addrs, peerstore.TempAddrTTL)
	return n.Netcheck(ctx, about.ID)
}

// settle waits, for a limited time, until the bootstrap peers have been dialled and the host has a confirmed address or a
// relay reservation.
func (n *Node) settle(ctx context.Context) {
	waitUntil(ctx, standaloneDialWait, func() bool {
		b := n.bootstrap.State()
		return b.Connected > 0 || len(b.Failures) > 0 || b.Wanted == 0
	})
	waitUntil(ctx, netcheckIdentifyTimeout, n.peersIdentified) // only a peer whose protocols are known is asked to dial back
	if n.bootstrap.State().Connected == 0 || n.nat == nil {
		return
	}
	waitUntil(ctx, standaloneSettleWait, func() bool {
		r := n.Reachability()
		return len(r.Relays)+len(r.Reachable) > 0
	})
}

// peersIdentified reports whether the protocols of all connected peers are known.
func (n *Node) peersIdentified() bool {
	for _, id := range n.host.Network().Peers() {
		if protocols, err := n.host.Peerstore().GetProtocols(id); err == nil && len(protocols) == 0 {
			return false
		}
	}
	return true
}

// waitUntil polls is until it returns true, the timeout most expires, or ctx is done.
func waitUntil(ctx context.Context, most time.Duration, is func() bool) {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	tick := time.NewTicker(standalonePoll)
	defer tick.Stop()
	for !is() {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
