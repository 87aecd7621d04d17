// This file holds the startup check for another process that runs with this node's key.

package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// A bootstrap address with this node's own peer id is normal, because all nodes of a network may share one list. But a copy
// of the bootstrap node has such an address too, and would form a separate network. The node therefore checks which process
// answers at that address.

const (
	// cloneCheckWait is how long the first check may delay the start. Guess.
	cloneCheckWait = 2 * time.Second
	// While an address is unreachable, the retry delay doubles from cloneCheckMin. It is capped at cloneCheckAlone for a
	// node without peers, and otherwise at cloneCheckMax, because many NATs never let a host reach its own public address.
	// Guesses.
	cloneCheckMin   = time.Second
	cloneCheckAlone = 10 * time.Second
	cloneCheckMax   = 10 * time.Minute
)

// checkForClone checks the bootstrap addresses that have this node's id until each is confirmed to lead to this process. It
// closes checked after the first attempt. If another process answers that attempt, the node exits with an error. If one
// appears later, the node only stops writing, so that its earlier writes can still be read.
func (n *Node) checkForClone(ctx context.Context, checked chan<- struct{}) error {
	own := map[string]bool{}
	clone, settled := n.findClone(ctx, own)
	if clone != nil {
		return NewError(CodeIdentityConflict, replica.ErrIdentityConflict,
			fmt.Sprintf("the bootstrap node at %s has this node's identity key; refusing to start", clone),
			"this data directory is a copy of that node's: create a new key here with 'p2pnode init --force'")
	}
	close(checked)
	for pause := cloneCheckMin; !settled; pause = min(2*pause, cloneCheckMax) {
		if len(n.host.Network().Peers()) == 0 {
			pause = min(pause, cloneCheckAlone)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil
		}
		_, settled = n.findClone(ctx, own)
	}
	return nil
}

// findClone returns the bootstrap address at which another process has this node's key, or nil. It adds those that lead to this
// process to own, and skips them. settled reports that no further check is needed.
func (n *Node) findClone(ctx context.Context, own map[string]bool) (clone multiaddr.Multiaddr, settled bool) {
	addrs, settled := n.bootstrap.OwnAddrs(ctx)
	for _, addr := range addrs {
		if own[addr.String()] {
			continue
		}
		switch err := n.replica.CheckOwnAddress(ctx, addr); {
		case err == nil:
			own[addr.String()] = true
		case errors.Is(err, replica.ErrIdentityConflict):
			return addr, true
		default:
			n.log.Debug("a bootstrap address with this node's id is not reachable", "address", addr, "error", err)
			settled = false
		}
	}
	return nil, settled
}

// runReplica runs the replica once the first clone check has passed or timed out. This keeps a clone from publishing
// anything or acknowledging a write.
func (n *Node) runReplica(ctx context.Context, checked <-chan struct{}) error {
	select {
	case <-checked:
	case <-time.After(cloneCheckWait):
	case <-ctx.Done():
		return n.replica.Close()
	}
	return replicaError(n.replica.Run(ctx))
}
