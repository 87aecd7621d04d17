// This file holds what makes a confirmation count: the writer fetches the owners that beat its write, and checks the outcome.

package replica

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// awaitRivals reports whether this node has, or receives within about a second, the copies that holder has named in a
// confirmation.
func (t *Topic) awaitRivals(ctx context.Context, holder gossipstate.ID, items []wire.Item) bool {
	if len(items) == 1 { // this node's own
		return true
	}
	for pause := seenPollMin; pause < seenPollMax; pause *= 2 {
		behind := true
		err := t.do(ctx, func(tb *loop, tt *topicState) {
			held := make([]wire.Item, len(items))
			for i := range items {
				held[i], _ = tt.State.Item(items[i].Owner)
			}
			behind = countNewer(items, held) > 0
			if l := tb.links[PeerOf(holder)]; behind && l != nil && pause > tickEvery { // a rumor would have arrived
				l.WantSync(time.Now())
			}
		})
		if !behind || err != nil || !wait.Sleep(ctx, pause) {
			return !behind
		}
	}
	return false
}

// BeatenError means that a write has no effect on some keys, because other nodes had already written values that win, or
// this node had before it lost its disk. Repeating the write overwrites those.
type BeatenError struct {
	Keys []string // sorted; at least one
}

func (e *BeatenError) Error() string {
	if len(e.Keys) == 1 {
		return fmt.Sprintf("a write of another node, which had not arrived here yet, wins for key %q", e.Keys[0])
	}
	return fmt.Sprintf("writes of other nodes, which had not arrived here yet, win for key %q and %d more",
		e.Keys[0], len(e.Keys)-1)
}

// CheckEffect returns a *BeatenError if the write that txn describes, which began at the given time, has lost to one
// that did not follow it. Describe a Set or Delete by a Txn with one key. A confirmed write takes four steps:
// AwaitContact, the write, WaitSeen and CheckEffect. Other errors: ErrStopped and that of ctx.
func (t *Topic) CheckEffect(ctx context.Context, txn Txn, began time.Time) error {
	x, err := newTransaction(txn)
	if err != nil {
		return err
	}
	var keys []string
	stopped := t.read(ctx, func(_ *loop, tt *topicState) {
		_, err = x.deletions(tt)
		keys = x.result.Deleted // what a second attempt would have to change
		for _, s := range x.Set {
			// Readers may still be shown a pin of this write, so ask which one is the latest.
			if rec := tt.State.Latest(s.Key); !rec.Live() || !bytes.Equal(rec.Entry.Value, s.Value) {
				keys = append(keys, s.Key)
			}
		}
		now := time.Now()
		keys = slices.DeleteFunc(keys, func(key string) bool { return !tt.beatenBefore(key, began, now) })
	})
	if err = cmp.Or(stopped, err); err != nil || len(keys) == 0 {
		return err
	}
	slices.Sort(keys)
	return &BeatenError{keys}
}

// beatenBefore reports whether the last write of key is another node's or a recovered one, and cannot be shown to follow
// this node's.
func (tt *topicState) beatenBefore(key string, began, now time.Time) bool {
	latest := tt.State.Latest(key)
	if latest.Entry == nil {
		return false
	}
	if latest.Author() == tt.Self {
		return latest.Owner == tt.Self && latest.Entry.Version == tt.Merged // a recovery has brought it back
	}
	if own := tt.State.GetOwned(tt.Self, key); own.Entry != nil && own.Entry.Clock == latest.Entry.Clock {
		return true
	}
	if latest.Entry.Written > uint64(now.Add(time.Second).UnixMilli()) { // the writer's clock proves nothing
		return true
	}
	return latest.Entry.Written < uint64(began.UnixMilli())
}
