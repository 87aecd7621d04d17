// This file finds the peer at an address that has no peer ID.

package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/bootstrap"
)

// PeerAt returns the peer at addr, which is HOST[:PORT] or a multiaddr. If addr has no peer ID, it dials to find one, and returns this
// node only if no other answers. The error is a *bootstrap.AddrError, or an *Error with the code peer-unreachable.
func (n *Node) PeerAt(ctx context.Context, addr string) (peer.AddrInfo, error) {
	seed, err := bootstrap.ParseSeed(addr)
	if err != nil || seed.ID != "" {
		return seed, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	n.privateDials.PermitResolved(ctx, seed.Addrs...)
	var found atomic.Pointer[peer.AddrInfo]
	err = bootstrap.Identify(ctx, n.host, seed.Addrs, func(info peer.AddrInfo) {
		if info.ID == n.host.ID() {
			found.CompareAndSwap(nil, &info)
			return
		}
		found.Store(&info)
		cancel()
	})
	if info := found.Load(); info != nil {
		return *info, nil
	}
	e := NewError(CodePeerUnreachable, err, fmt.Sprintf("no node answers at %q", addr), "'p2pnode id --addrs' on the other node lists its addresses")
	if failed, ok := errors.AsType[*bootstrap.DialError](err); ok {
		for _, tried := range slices.Sorted(maps.Keys(failed.Failures)) {
			e.Lines = append(e.Lines, tried+": "+failed.Failures[tried])
		}
	}
	return peer.AddrInfo{}, e
}
