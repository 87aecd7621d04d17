package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// Versions is what is known to have stood under one key.
type Versions struct {
	// Values by falling Clock, then falling owner: what stands now, Deleted if it is a tombstone; other owners' values that
	// lost and are not withdrawn yet; and what was replaced, deleted or lost while this process looked on.
	Values []Value
	// Current says that the first of Values stands now; else the key is gone altogether.
	Current bool
	// Cut says that older ones were dropped for want of room.
	Cut bool
	// Cause is why the key is gone, if nobody deleted it: CauseExpired, CauseForgotten, CauseAccess or CauseWithdrawn; otherwise "".
	// The first of Values is then Deleted. If this process saw the value go, it names that value's owner and clock.
	Cause Cause
}

// At is the newest value of a version; of one that two owners wrote, the one that won. False when there is none.
func (v *Versions) At(version gossipstate.Clock) (Value, bool) {
	for _, value := range v.Values {
		if value.Clock == version {
			return value, true
		}
	}
	return Value{}, false
}

// History is what this replica remembers of the values of key: of a shared key whoever wrote them, else of owner's, "" meaning
// this node. It is kept in memory alone and begins anew with every process: the newest Config.History values of each key, at
// most 4 MiB in all. Keys of work are not remembered. Error: ErrNotFound when nothing is known of the key.
func (t *Reader) History(ctx context.Context, key string, owner peer.ID) (v Versions, err error) {
	id, err := t.r.ownerOrSelf(owner)
	if err != nil {
		return Versions{}, err
	}
	stopped := t.do(ctx, func(_ *table, tt *topicTable) {
		if v = tt.versions(key, id); len(v.Values) == 0 {
			err = fmt.Errorf("%w: %q", ErrNotFound, key)
		}
	})
	return v, errors.Join(stopped, err)
}

func (tt *topicTable) versions(key string, owner gossipstate.ID) (v Versions) {
	records, cut := tt.state.Versions(tt.history, owner, key)
	now := tt.read(key, owner)
	v.Cut = cut
	v.Current = now.Entry != nil && records[0].Owner == now.Owner && records[0].Entry.Version == now.Entry.Version
	switch end, ended := tt.endings.get(tt.endingKey(owner, key)); {
	case now.Live():
	case ended && (now.Entry == nil || now.Entry.Clock <= end.clock):
		v.Cause = end.cause
		if !v.Current || now.Entry.Clock < end.clock || now.Author() != end.author {
			// The value left no tombstone. One that stands there is an earlier writer's, and is not why the key is gone.
			records = slices.DeleteFunc(records, func(r gossipstate.Record) bool { return !r.Live() })
			v.Values, v.Current = []Value{end.value(key)}, true
		}
	case tt.signed(key, owner).Live():
		v.Cause = CauseExpired
	case now.Withdrawn():
		v.Cause = CauseWithdrawn
	}
	for _, rec := range records {
		v.Values = append(v.Values, tt.value(rec))
	}
	return v
}

// value is e as a deletion of key.
func (e *ending) value(key string) Value {
	v := Value{Key: key, Owner: PeerOf(e.owner), Clock: e.clock, Written: e.at, Deleted: true}
	if e.author != e.owner {
		v.Author = PeerOf(e.author)
	}
	return v
}

// Revert writes the value that key had at an earlier version as its newest; o as in Set, but the content type is the old
// one's. Errors as Set, and ErrNotFound when that version is not remembered or was a deletion.
func (t *Topic) Revert(ctx context.Context, key string, version gossipstate.Clock, o WriteOptions) (Written, error) {
	v, err := t.History(ctx, key, "")
	if err != nil {
		return Written{}, err
	}
	old, ok := v.At(version)
	if !ok || old.Deleted {
		return Written{}, fmt.Errorf("%w: version %d of %q", ErrNotFound, version, key)
	}
	o.ContentType = old.ContentType
	return t.Set(ctx, key, old.Value, o)
}
