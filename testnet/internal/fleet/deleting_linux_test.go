package fleet

// This file holds the operation that makes a faulty machine miss dropped tombstones.

import (
	"context"
	"fmt"

	"github.com/p2pnode/p2pnode/node/api"
)

// deleteHeavily deletes more keys than the memory budgets keep tombstones for. The faulty machine has the first batch.
func (f *fleet) deleteHeavily() {
	const batches, batchSize, prefix = 10, 1000, "bulk/"
	m := f.pick(isWell)
	transact := func(txn api.Txn) {
		_, err := m.client.WithTopic("main").Transact(f.t.Context(), txn, api.TxnOptions{})
		f.must(err)
	}
	awaitCount := func(want int) {
		for _, reader := range f.matching(isWell) {
			f.await(fmt.Sprintf("%d bulk keys on %s", want, reader.name), func(ctx context.Context) error {
				values, err := reader.client.WithTopic("main").List(ctx, api.ListOptions{Prefix: prefix})
				if err == nil && len(values) != want {
					return fmt.Errorf("it has %d", len(values))
				}
				return err
			})
		}
	}
	for batch := range batches {
		var sets, deletes api.Txn
		for i := range batchSize {
			key := fmt.Sprint(prefix, batch*batchSize+i)
			sets.Set, deletes.Delete = append(sets.Set, api.TxnSet{Key: key, Value: "v"}), append(deletes.Delete, key)
		}
		transact(sets)
		if batch == 0 {
			awaitCount(batchSize)
			f.overlap(m)
		}
		f.changeKey(m, "main")
		transact(deletes)
	}
	awaitCount(0)
	f.endFault(f.matching(hasFault)...)
	awaitCount(0)
}
