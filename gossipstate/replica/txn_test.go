package replica

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// batchOf returns a transaction that leaves n keys under app/. Each value has size bytes, of which the first is mark.
func batchOf(n, size int, mark byte) Txn {
	txn := Txn{Prune: "app/"}
	for i := range n {
		txn.Set = append(txn.Set, TxnSet{Key: fmt.Sprint("app/", i), Value: append([]byte{mark}, make([]byte, size-1)...)})
	}
	return txn
}

func (n *node) transact(t *testing.T, txn Txn) TxnResult {
	t.Helper()
	result, err := n.topic(t).Transact(t.Context(), txn)
	require.NoError(t, err)
	return result
}

// batchesShown describes the keys under app/ by their number for each mark, such as "map[a:3]".
func (n *node) batchesShown(t *testing.T) string {
	t.Helper()
	values, err := n.topic(t).List(t.Context(), ListOptions{Prefix: "app/"})
	require.NoError(t, err)
	marks := map[string]int{}
	for _, v := range values {
		marks[string(v.Value[:1])]++
	}
	return fmt.Sprint(marks)
}

// requireSwitch waits until n shows after, and fails if it shows anything but before until then.
func (n *node) requireSwitch(t *testing.T, before, after string) {
	t.Helper()
	within(t, time.Minute, "the batch arrives", func() bool {
		shown := n.batchesShown(t)
		require.Contains(t, []string{before, after}, shown)
		return shown == after
	})
}

func TestTransactWritesOnlyTheDifference(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start()
		for _, key := range []string{"app/0", "app/old", "apple"} {
			n.set(t, key, "a")
		}
		_, err := n.topic(t).Set(t.Context(), "app/1", []byte("a"), WriteOptions{TTL: time.Hour})
		require.NoError(t, err)
		txn := batchOf(3, 1, 'a')
		txn.Delete, txn.DryRun = []string{"absent"}, true
		want := TxnResult{Created: []string{"app/2"}, Updated: []string{"app/1"}, Deleted: []string{"app/old"}, Unchanged: 1}
		want.Version = n.digest(t, "main", n.self).Version
		require.Equal(t, want, n.transact(t, txn))
		txn.DryRun = false
		want.Version++
		require.Equal(t, want, n.transact(t, txn))
		again := n.transact(t, txn)
		require.Equal(t, 3, again.Unchanged)
		require.Equal(t, want.Version, again.Version)
	})
}

func TestTransactRefusesABatchAsAWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start()
		n.transact(t, batchOf(2, 1, 'a'))
		for want, spoil := range map[string]func(*Txn){
			"app/1":         func(x *Txn) { x.If = []Condition{{"app/0", 1}, {"app/1", 0}} },
			"appears twice": func(x *Txn) { x.Delete = []string{"app/0"} },
			"it is empty":   func(x *Txn) { x.Set[2].Key = "" },
			"time to live":  func(x *Txn) { x.Set[2].TTL = time.Millisecond },
			"at most":       func(x *Txn) { x.Delete = make([]string, MaxTxnKeys) },
			"the limit is":  func(x *Txn) { x.Set = batchOf(17, wire.MaxValue, 'b').Set },
		} {
			txn := batchOf(3, 1, 'b')
			spoil(&txn)
			for _, txn.DryRun = range []bool{true, false} {
				_, err := n.topic(t).Transact(t.Context(), txn)
				require.ErrorContains(t, err, want)
				require.Equal(t, "map[a:2]", n.batchesShown(t))
			}
		}
	})
}

func TestOnlyOneConcurrentTransactionPassesACondition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic := newCluster(t).start().topic(t)
		var absent []Condition
		for i := range 8 {
			absent = append(absent, Condition{Key: fmt.Sprint(i)})
		}
		var passed atomic.Int32
		var writers sync.WaitGroup
		for _, c := range absent {
			writers.Go(func() {
				_, err := topic.Write(t.Context(), gossipstate.Mutation{Key: "plain/" + c.Key})
				assert.NoError(t, err)
				if _, err := topic.Transact(t.Context(), Txn{If: absent, Set: []TxnSet{{Key: c.Key}}}); err == nil {
					passed.Add(1)
				}
			})
		}
		writers.Wait()
		require.EqualValues(t, 1, passed.Load())
	})
}

func TestLargeBatchIsAtomicForALateJoinerThatRestartsMidSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		writer, late := c.machine(), c.machine()
		writer.transact(t, batchOf(30, wire.MaxFrame/8, 'a'))
		writer.restart()
		c.connect(late.node, writer.node)
		within(t, time.Minute, "a part has arrived", func() (staged bool) {
			late.inLoop(t, func(l *loop) { staged = len(l.topics["main"].State.StagedOwners()) > 0 })
			return staged
		})
		late.lose()
		time.Sleep(3 * time.Second)
		require.Equal(t, "map[]", late.batchesShown(t))
		late.restart()
		c.connect(late.node, writer.node)
		late.requireSwitch(t, "map[]", "map[a:30]")
		late.restart()
		require.Equal(t, "map[a:30]", late.batchesShown(t))
	})
}

// The withdrawals of the first writer fit in a rumor, so they would overtake the batch, which must be pulled.
func TestBatchOverAnotherWritersKeysIsAtomic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		trusted := withConfig(func(cfg *Config) { cfg.Liveness.Trusting = true })
		second, first, reader, away := c.start(trusted), c.machine(trusted), c.start(trusted), c.machine(trusted)
		c.line(second, first.node, reader, away.node)
		first.transact(t, batchOf(20, 1, 'a'))
		c.agree(second, first.node, reader, away.node)
		time.Sleep(3 * time.Second) // the mesh forms
		away.halt()
		hidden := func() int {
			own, err := first.topic(t).List(t.Context(), ListOptions{Prefix: "app/", Owner: first.host.ID()})
			require.NoError(t, err)
			return len(own)
		}

		second.transact(t, batchOf(10, wire.MaxFrame/8, 'b'))
		reader.requireSwitch(t, "map[a:20]", "map[b:10]")
		first.restart()
		require.Equal(t, "map[b:10]", first.batchesShown(t))
		c.line(second, first.node, reader)
		time.Sleep(2 * time.Minute)
		require.Equal(t, 20, hidden(), "the old values wait for the member that is away")

		away.boot()
		c.connect(away.node, reader)
		away.requireSwitch(t, "map[a:20]", "map[b:10]")
		within(t, 2*time.Minute, "the old values are withdrawn", func() bool { return hidden() == 0 })
		require.Equal(t, "map[b:10]", away.batchesShown(t))
	})
}
