package replica

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/disk"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// faultyStore delays or fails the writes of a node.
type faultyStore struct {
	disk.Store
	self gossipstate.ID

	ownDelay, batchDelay atomic.Int64 // nanoseconds
	ownFault             atomic.Pointer[error]
}

func (s *faultyStore) Commit(writes []store.Write) error {
	if writes[0].Owner != s.self {
		time.Sleep(time.Duration(s.batchDelay.Load()))
		return s.Store.Commit(writes)
	}
	if fault := s.ownFault.Load(); fault != nil {
		return *fault
	}
	time.Sleep(time.Duration(s.ownDelay.Load()))
	return s.Store.Commit(writes)
}

func (s *faultyStore) SetLocal(name string, value []byte) error {
	time.Sleep(time.Duration(s.ownDelay.Load()))
	return s.Store.SetLocal(name, value)
}

// slowDisk makes each write of n's own state take d.
func (n *node) slowDisk(t *testing.T, d time.Duration) {
	t.Helper()
	n.inLoop(t, func(*loop) { n.faults.ownDelay.Store(int64(d)) })
}

// failWrite makes one write of n's own state fail at the given time. It must run in the loop.
func (n *node) failWrite(tb *loop, fault error, at time.Time) {
	n.faults.ownFault.Store(&fault)
	defer n.faults.ownFault.Store(nil)
	tb.holder.Disk.Rewrite(wire.Members, n.self)
	require.ErrorIs(n.t, tb.holder.Disk.StoreChangedOwn(at), fault)
}
