// Package identity detects and reports another process that runs with this node's key.
package identity

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/join"
)

// Guard runs the replica, unless the node is a clone of one of its bootstrap peers.
type Guard struct {
	Replica  *replica.Replica
	Seeds    *join.Seeds
	KeyCheck func() feature.Check // of the key file
	Log      *slog.Logger
}

// Features returns the check and the replica. They are two, so that the error of the check reaches the node before those of the
// features that stop with the replica.
func (g *Guard) Features() (check, replicate feature.Feature) {
	checked := make(chan struct{})
	return feature.Feature{Run: func(ctx context.Context) error { return g.checkForClone(ctx, checked) }, Report: g.report, Ready: g.report},
		feature.Feature{Run: func(ctx context.Context) error { return g.runReplica(ctx, checked) }}
}

func (g *Guard) report(ctx context.Context, r *feature.Report) error {
	i, err := g.Replica.Identity(ctx)
	c := identityCheck(i)
	if c.Status == feature.CheckOK && r.Health {
		c = g.KeyCheck()
	}
	r.Add(c)
	r.AddProblems(identityProblems(i)...)
	return err
}

func identityCheck(i replica.Identity) feature.Check {
	c := feature.Check{Name: "identity", Status: feature.CheckOK, Detail: "no duplicate identity detected"}
	for _, p := range identityProblems(i) {
		if p.Code == "identity-conflict" {
			c.Status, c.Code, c.Detail, c.Hint = feature.CheckWarn, p.Code, p.Detail, p.Hint
		}
	}
	if i.Stopped {
		c.Status = feature.CheckFail
	}
	return c
}

// identityProblems reports problems with this node's identity, most severe first.
func identityProblems(i replica.Identity) []feature.Problem {
	var all []feature.Problem
	switch {
	case i.Stopped:
		all = append(all, feature.Fail("identity-conflict",
			"another node is running with this node's key; this node has stopped writing, and writes made since it started may be lost",
			"stop one of the two nodes and give it a new key with 'p2pnode init --new-identity'"))
	case i.Contested:
		all = append(all, feature.Fail("identity-conflict",
			"another process has repeatedly signed newer state with this node's key",
			"if the key was copied, stop the other node and give it a new key with 'p2pnode init --new-identity'"))
	case i.CopiedAt != nil:
		all = append(all, feature.Warn("identity-conflict",
			fmt.Sprintf("a node with a copy of this node's key was started at %s, and has stopped writing", i.CopiedAt),
			"create a new key on that machine with 'p2pnode init --new-identity'; if it is not yours, create a new key here"))
	}
	if i.Withdrawn > 0 {
		all = append(all, feature.Warn("keys-withdrawn", fmt.Sprintf("peers had dropped this node's state; it withdrew %d shared keys", i.Withdrawn),
			"p2pnode errors keys-withdrawn"))
	}
	return all
}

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
func (g *Guard) checkForClone(ctx context.Context, checked chan<- struct{}) error {
	own := map[string]bool{}
	clone, settled := g.FindClone(ctx, own)
	if clone != nil {
		return feature.NewError("identity-conflict", replica.ErrIdentityConflict,
			fmt.Sprintf("the bootstrap node at %s has this node's identity key; refusing to start", clone),
			"this data directory is a copy of that node's: create a new key here with 'p2pnode init --new-identity'")
	}
	close(checked)
	for pause := cloneCheckMin; !settled; pause = min(2*pause, cloneCheckMax) {
		if len(g.Replica.Host().Network().Peers()) == 0 {
			pause = min(pause, cloneCheckAlone)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil
		}
		_, settled = g.FindClone(ctx, own)
	}
	return nil
}

// FindClone returns the bootstrap address at which another process has this node's key, or nil. It adds those that lead to this
// process to own, and skips them. settled reports that no further check is needed.
func (g *Guard) FindClone(ctx context.Context, own map[string]bool) (clone multiaddr.Multiaddr, settled bool) {
	addrs, settled := g.Seeds.OwnAddrs(ctx)
	for _, addr := range addrs {
		if own[addr.String()] {
			continue
		}
		switch err := g.Replica.CheckOwnAddress(ctx, addr); {
		case err == nil:
			own[addr.String()] = true
		case errors.Is(err, replica.ErrIdentityConflict):
			return addr, true
		default:
			g.Log.Debug("a bootstrap address with this node's id is not reachable", "address", addr, "error", err)
			settled = false
		}
	}
	return nil, settled
}

// runReplica runs the replica once the first clone check has passed or timed out. This keeps a clone from publishing
// anything or acknowledging a write.
func (g *Guard) runReplica(ctx context.Context, checked <-chan struct{}) error {
	select {
	case <-checked:
	case <-time.After(cloneCheckWait):
	case <-ctx.Done():
		return g.Replica.Close()
	}
	return replicaError(g.Replica.Run(ctx))
}

// replicaError adds the error code to a start that failed because of a duplicate identity.
func replicaError(err error) error {
	if errors.Is(err, replica.ErrIdentityConflict) {
		return feature.NewError("identity-conflict", err, "another node is running with this node's key; refusing to start",
			"stop the other node first; if this data directory is a copy, create a new key here with 'p2pnode init --new-identity'")
	}
	return err
}
