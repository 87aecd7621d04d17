// This file reports on the writes that this node had lost, and that it takes back from its peers.

package replica

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"
)

// CauseRecovered marks changes by which this node took back its own writes that its store had lost.
const CauseRecovered Cause = "recovered"

// CountRecovery is the name of the counter of this node's own keys that were taken back from peers, with the labels restored and
// deleted, and of merges that failed, with the label blocked.
const CountRecovery = "recovery"

// Recovery describes the writes that peers hold and that this node cannot get.
type Recovery struct {
	// Blocked is why writes that this node had lost cannot be merged into its state: it wraps *gossipstate.QuotaError or ErrNotStored.
	// Until they are merged, peers that hold them refuse this node's new writes on that topic. The merge is retried every 5 s. Nil when
	// nothing waits.
	Blocked error
	// Holders are live members that hold such writes and have not been able to hand them back, because neither side can dial the other
	// or the merge is blocked. They refuse this node's new writes meanwhile.
	Holders []peer.ID
	// Mismatching are the members whose state this node lacks, because it repeatedly arrives with entries that they have not signed.
	Mismatching []peer.ID
}

// Recovery reports whether this node has all its own writes that peers hold.
func (r *Replica) Recovery(ctx context.Context) (recovery Recovery, err error) {
	err = r.do(ctx, func(t *loop) {
		recovery = Recovery{Blocked: t.view.RecoveryBlocked(), Holders: peersOf(t.view.UnreachedHolders())}
		recovery.Mismatching = peersOf(t.view.Mismatching())
	})
	return recovery, err
}

// RolledBack reports whether a peer has proved that this process started on an older copy of its store, as after a restore from a
// snapshot of the machine. Other files on that disk are then likely to be old too. An empty or damaged store does not count. It does
// not block.
func (r *Replica) RolledBack() bool { return r.rolledBack.Load() }

// Reverts returns how often a peer has proved that this process has gone back in time, as when its machine is reverted to a snapshot
// with memory. Whatever else the process holds is then old too. It does not block.
func (r *Replica) Reverts() int { return int(r.reverts.Load()) }
