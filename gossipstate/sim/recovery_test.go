package sim

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// ledger checks that no write is lost which a node other than its writer holds. Each key has one writer, and a value is the number
// of the operation that wrote it.
type ledger struct {
	*world
	operations int
	deleted    map[string][]int // the operations that deleted a key
	received   map[string]int   // the newest operation on a key that a witness has shown
}

const keysPerWriter = 3

func writersKey(node, k int) string { return fmt.Sprintf("n%d/%d", node, k) }

func (l *ledger) change(node int, key string, deletes bool) {
	l.operations++
	if !deletes {
		_ = l.Set(node, key, strconv.Itoa(l.operations)) // it may be starting
	} else if l.Delete(node, key) == nil {
		l.deleted[key] = append(l.deleted[key], l.operations)
	}
}

// shown is the operation whose result node reads under key; for an absent key the last deletion, 0 if there was none.
func (l *ledger) shown(node int, key string) (operation int, live bool) {
	if value, ok := l.Get(node, key, 0); ok {
		operation, _ = strconv.Atoi(value)
		return operation, true
	}
	if all := l.deleted[key]; len(all) > 0 {
		return all[len(all)-1], false
	}
	return 0, false
}

// Nodes 0 to 2 write, and are restored and wiped, often while alone. The others keep their disks, and are the witnesses.
func TestNoWriteThatAPeerReceivedIsLostByRestoresAndWipes(t *testing.T) {
	const nodes, writers = 7, 3
	seeds(t, 8, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 1))
		l := &ledger{world: newWorld(t, small(seed, nodes)), deleted: map[string][]int{}, received: map[string]int{}}
		l.start()
		var backups [writers]Backup
		everyKey := func(f func(key string)) {
			for i := range writers * keysPerWriter {
				f(writersKey(i/keysPerWriter, i%keysPerWriter))
			}
		}
		for range 30 {
			node := rng.IntN(writers)
			switch rng.IntN(7) {
			case 0:
				backups[node] = l.backupDisk(node)
			case 1, 2:
				l.Partition([]int{node})
				l.Restore(node, []Backup{backups[node], {}}[rng.IntN(2)])
				l.run(l.cfg.FirstSync + time.Second)
			case 3:
				l.Restart(node, false)
			case 4:
				l.Partition([]int{node, writers + rng.IntN(nodes-writers)})
			default:
				l.Heal()
			}
			for range 4 {
				node := rng.IntN(writers)
				l.change(node, writersKey(node, rng.IntN(keysPerWriter)), rng.IntN(4) == 0)
				l.run(time.Second)
			}
			everyKey(func(key string) {
				for witness := writers; witness < nodes; witness++ {
					if operation, live := l.shown(witness, key); live {
						l.received[key] = max(l.received[key], operation)
					}
				}
			})
		}
		l.Heal()
		l.run(l.cfg.IdleTimeout)
		l.converge(3)
		everyKey(func(key string) {
			operation, _ := l.shown(0, key)
			require.GreaterOrEqual(t, operation, l.received[key], "%s; %s", key, l.seed())
		})
		require.Positive(t, l.Total().Merges, l.seed())
	})
}

func TestAMassDeletionHoldsWhenTheWriterOfTheKeysReturns(t *testing.T) {
	w := newWorld(t, small(1, 4))
	w.start()
	each := func(node int, prefix string, n int, deletes bool) {
		var mutations []gossipstate.Mutation
		for i := range n {
			mutations = append(mutations, gossipstate.Mutation{Key: fmt.Sprint(prefix, i), Delete: deletes})
		}
		require.NoError(t, w.Write(node, mutations...))
		w.converge(1)
	}
	each(0, "old/", 1200, false)
	w.Kill(0)
	each(1, "old/", 1200, true)
	for round := range 3 {
		each(1, fmt.Sprint("churn", round, "/"), 700, false)
		each(1, fmt.Sprint("churn", round, "/"), 700, true)
	}
	d, _, _ := w.State(2).Digest(w.nodes[1].id)
	require.Positive(t, d.Floor)
	for _, back := range []bool{false, true} {
		if back {
			w.Restart(0, false)
			w.converge(2)
		}
		for _, rec := range w.State(2).List("") {
			require.False(t, rec.Live(), "%s; the writer is back: %t", rec.Entry.Key, back)
		}
	}
}
