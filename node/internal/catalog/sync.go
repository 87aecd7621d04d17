// This file decides when a starting node may answer lookups. An answer before its first sync could drain a load balancer, but the
// only node of a network never syncs.

package catalog

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// All are guesses.
const (
	formerPeersWait = 5 * time.Minute // for the members that were running when this node stopped
	holderWait      = 5 * time.Second // for the topic, after a sync with a peer that may lack it
	recheck         = time.Second     // of FirstSync.HasSeeds, until the first sync
)

// FirstSync describes the peers that a starting node expects.
type FirstSync struct {
	Replica   *replica.Replica
	Topic     string        // of the catalog
	HasSeeds  func() bool   // reports whether there are bootstrap peers other than this node
	Discovery time.Duration // how long it may take to find peers without any seed
}

// Await blocks until the node has synced, or has no peer to expect. The replica must be ready.
func (f FirstSync) Await(ctx context.Context) error {
	if synced, err := f.Replica.Synced(ctx); synced || err != nil {
		return err
	}
	members, err := f.Replica.Members(ctx)
	if err != nil {
		return err
	}
	alone := time.Now().Add(f.Discovery)
	if slices.ContainsFunc(members, isRunningPeer) {
		alone = time.Now().Add(formerPeersWait)
	}
	for time.Now().Before(alone) || f.HasSeeds() || f.awaitsAdmission(ctx) {
		waiting, cancel := context.WithTimeout(ctx, recheck)
		err := f.Replica.AwaitSync(waiting)
		cancel()
		if err == nil {
			feature.WaitUntil(ctx, holderWait, func() bool { return f.hasTopic(ctx) })
		}
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

func isRunningPeer(m replica.Member) bool {
	return !m.Self && (m.Status == "alive" || m.Status == "suspect")
}

func (f FirstSync) awaitsAdmission(ctx context.Context) bool {
	access, _ := f.Replica.Access(ctx) // AwaitSync reports a stopped replica
	return access.Refused || f.Replica.HasAuthorities() && access.Role == ""
}

// hasTopic reports whether a sync has brought the topic: every peer holds it, or this node has the state of other owners.
func (f FirstSync) hasTopic(ctx context.Context) bool {
	topic, err := f.Replica.Topic(f.Topic)
	if err != nil {
		return false
	}
	members, _ := f.Replica.Members(ctx) // both fail only at shutdown
	digest, _ := topic.Digest(ctx)
	return digest.Owners > 1 || !slices.ContainsFunc(members, func(m replica.Member) bool { return isRunningPeer(m) && !m.MayHold(topic.Name()) })
}
