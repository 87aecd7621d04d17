// This file decides when a starting node may answer lookups. An answer before its first sync could drain a load balancer, but the
// only node of a network never syncs.

package catalog

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// A node without seeds or state learns of its network only when a member dials it. Members redial a bootstrap peer every 4 s if they
// lack neighbours and every 15 to 32 s otherwise, and a recently lost neighbour every 8 s.
const (
	NewNodeWait   = 10 * time.Second // with a new identity, which probably starts a network
	LostStateWait = 20 * time.Second // with an identity that is older than the store
	dialledWait   = 40 * time.Second // after a connection that brought no sync, such as a dial of this machine's former identity
)

// Both are guesses.
const (
	holderWait = 5 * time.Second // for the topic, after a sync with a peer that may lack it
	recheck    = time.Second     // of the reasons to wait, until the first sync
)

// waitingRecord is in the store while the node waits for members, so that a restart does not end the wait.
const waitingRecord = "catalog-waiting"

// FirstSync describes the peers that a starting node expects.
type FirstSync struct {
	Replica   *replica.Replica
	Store     *store.Store // nil for a node in memory
	Logger    *slog.Logger
	Topic     string        // of the catalog
	HasSeeds  func() bool   // reports whether there are bootstrap peers other than this node
	Dialled   func() bool   // reports whether there has been an attempt to connect to this node
	Discovery time.Duration // how long it may take to find peers without any seed
	Redial    time.Duration // how long to wait for members that this node may have lost with its disk; 0 for none
}

// Await blocks until the node has synced, or has no peer to expect. The replica must be ready.
func (f FirstSync) Await(ctx context.Context) error {
	err := f.await(ctx)
	if err == nil {
		f.setWaiting(false)
	}
	return err
}

func (f FirstSync) await(ctx context.Context) error {
	if synced, err := f.Replica.Synced(ctx); synced || err != nil {
		return err
	}
	expectsMembers, err := f.expectMembers(ctx)
	if err != nil {
		return err
	}
	for expectsMembers() || f.HasSeeds() || f.awaitsAdmission(ctx) {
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
	return ctx.Err()
}

// expectMembers returns a function that reports whether members may still appear without the help of a seed. Those that were running
// when this node stopped are expected until they are forgotten: their silence may be this node's own fault.
func (f FirstSync) expectMembers(ctx context.Context) (func() bool, error) {
	former, err := f.Replica.Members(ctx)
	if err != nil {
		return nil, err
	}
	start, resumed := time.Now(), f.isWaiting()
	former = slices.DeleteFunc(former, func(m replica.Member) bool { return !isRunningPeer(m) && (!resumed || m.Status != "dead") })
	if resumed && len(former) == 0 {
		f.Redial = max(f.Redial, NewNodeWait)
	}
	f.setWaiting(len(former) > 0 || f.Redial > 0)
	return func() bool {
		if waited := time.Since(start); waited < max(f.Discovery, f.Redial) || f.Redial > 0 && f.Dialled() && waited < dialledWait {
			return true
		}
		members, err := f.Replica.Members(ctx) // AwaitSync reports the error too
		return err != nil || slices.ContainsFunc(members, func(m replica.Member) bool {
			return slices.ContainsFunc(former, func(was replica.Member) bool { return was.ID == m.ID })
		})
	}, nil
}

func (f FirstSync) isWaiting() bool {
	if f.Store == nil {
		return false
	}
	record, err := f.Store.Local(waitingRecord)
	return len(record) > 0 || err != nil
}

func (f FirstSync) setWaiting(waiting bool) {
	if f.Store == nil || f.isWaiting() == waiting {
		return
	}
	var record []byte
	if waiting {
		record = []byte{1}
	}
	if err := f.Store.SetLocal(waitingRecord, record); err != nil { // health reports a store that takes no writes
		f.Logger.Debug("cannot store whether the catalog waits for a sync", "error", err)
	}
}

func isRunningPeer(m replica.Member) bool {
	return !m.Self && (m.Status == "alive" || m.Status == "suspect")
}

func (f FirstSync) awaitsAdmission(ctx context.Context) bool {
	admitted, _ := f.Replica.Admitted(ctx) // AwaitSync reports a stopped replica
	return !admitted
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
