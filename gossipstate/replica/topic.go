package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// minTTL is the shortest life of a key: expiry is looked at once a second.
const minTTL = time.Second

// Reader is a handle on one state topic of a running replica or follower, for reading. It may be used concurrently.
type Reader struct {
	r    *Replica
	name string
}

// Topic is a handle on one state topic of a running replica. It may be used concurrently.
type Topic struct{ Reader }

// Topic is the handle for a topic of the configuration; "" is the first one. "members" can be read, not written. Error:
// *UnknownTopicError.
func (r *Replica) Topic(name string) (*Topic, error) {
	reader, err := r.reader(name)
	if err != nil {
		return nil, err
	}
	return &Topic{reader}, nil
}

func (r *Replica) reader(name string) (Reader, error) {
	if name == "" {
		name = r.topics[1]
	}
	if !slices.Contains(r.topics, name) {
		return Reader{}, &UnknownTopicError{name}
	}
	return Reader{r, name}, nil
}

// Name is the name of the topic.
func (t *Reader) Name() string { return t.name }

func (t *Reader) do(ctx context.Context, f func(*loop, *topicState)) error {
	return t.r.do(ctx, func(tb *loop) { f(tb, tb.topics[t.name]) })
}

// Set gives key a new value in this node's own namespace. It returns when the value is on this node's disk and visible
// here; it does not wait for others and does not fail for want of peers. Errors, before any effect: ErrReservedKey,
// *gossipstate.KeyError, *gossipstate.ValueTooLargeError, *gossipstate.QuotaError, *ConflictError,
// gossipstate.ErrClockExhausted, ErrIdentityConflict, ErrStopped.
func (t *Topic) Set(ctx context.Context, key string, value []byte, o WriteOptions) (Written, error) {
	m := gossipstate.Mutation{Key: key, Value: value, ContentType: o.ContentType}
	switch {
	case o.TTL != 0 && o.TTL < minTTL:
		return Written{}, &gossipstate.KeyError{Key: key, Reason: fmt.Sprintf("a life of %s is under %s", o.TTL, minTTL)}
	case o.TTL != 0:
		m.Expires = uint64(time.Now().Add(o.TTL).UnixMilli())
	}
	written, err := t.write(ctx, o.IfClock, m)
	if err != nil {
		return Written{}, err
	}
	return written[0], nil
}

// Delete removes key. Errors as Set, and ErrNotFound when nobody has it.
func (t *Topic) Delete(ctx context.Context, key string, o WriteOptions) (Written, error) {
	written, err := t.write(ctx, o.IfClock, gossipstate.Mutation{Key: key, Delete: true})
	if err != nil {
		return Written{}, err
	}
	return written[0], nil
}

// Write applies several mutations of this node's own namespace as one change: others see all of it or nothing. Errors as
// Set and Delete. Without mutations it does nothing.
func (t *Topic) Write(ctx context.Context, mutations ...gossipstate.Mutation) ([]Written, error) {
	if len(mutations) == 0 {
		return nil, nil
	}
	return t.write(ctx, nil, slices.Clone(mutations)...)
}

func (t *Topic) write(ctx context.Context, ifClock *gossipstate.Clock, mutations ...gossipstate.Mutation) ([]Written, error) {
	if t.name == wire.Members {
		return nil, ErrReservedKey
	}
	if err := t.r.awaitReady(ctx); err != nil {
		return nil, err
	}
	for i := range mutations {
		m := &mutations[i]
		m.Value, m.Ext = slices.Clone(m.Value), slices.Clone(m.Ext) // they stay the caller's
	}
	peers := len(t.r.pubsub.ListPeers(GossipTopic(t.r.cfg.Network, t.name)))
	return t.commitWrite(ctx, &ownWrite{ifClock: ifClock, mutations: mutations, peers: peers, done: make(chan struct{})})
}

// checkClock checks the first mutation against what readers see: WriteOptions.IfClock must hold, and an expired key cannot be deleted.
func (t *loop) checkClock(tt *topicState, want *gossipstate.Clock, mutations []gossipstate.Mutation) error {
	m := &mutations[0]
	if want == nil && !m.Delete {
		return nil
	}
	signed := tt.signed(m.Key, t.r.self)
	rec := tt.state.Visible(signed)
	var have gossipstate.Clock
	if rec.Live() {
		have = rec.Entry.Clock
	}
	switch {
	case want != nil && have != *want:
		return &ConflictError{Key: m.Key, Have: have, Want: *want}
	case m.Delete && !m.Withdraw && m.Clock == 0 && signed.Live() && !rec.Live():
		return fmt.Errorf("%w: %q", ErrNotFound, m.Key)
	}
	return nil
}

// read is the record that readers see under key: of the merged view when it is shared, else of owner.
func (tt *topicState) read(key string, owner gossipstate.ID) gossipstate.Record {
	return tt.state.Visible(tt.signed(key, owner))
}

// signed is read without regard to expiry.
func (tt *topicState) signed(key string, owner gossipstate.ID) gossipstate.Record {
	if gossipstate.Shared(tt.name, key) {
		return tt.state.Get(key)
	}
	return tt.state.GetOwned(owner, key)
}

// Get is the value under key: with owner "" that of the merged view, or for a key that is its writer's alone this node's
// own; else the entry of owner. ErrNotFound when there is none, or it is deleted or has expired.
func (t *Reader) Get(ctx context.Context, key string, owner peer.ID) (v Value, err error) {
	id, err := t.r.ownerOrSelf(owner)
	if err != nil {
		return Value{}, err
	}
	stopped := t.do(ctx, func(_ *loop, tt *topicState) {
		rec := tt.read(key, id)
		if owner != "" {
			rec = tt.state.Visible(tt.state.GetOwned(id, key))
		}
		if !rec.Live() {
			err = fmt.Errorf("%w: %q", ErrNotFound, key)
			return
		}
		v = tt.value(rec)
	})
	return v, errors.Join(stopped, err)
}

func (r *Replica) ownerOrSelf(owner peer.ID) (gossipstate.ID, error) {
	if owner == "" {
		return r.self, nil
	}
	return OwnerOf(owner)
}

// List is what o chooses, sorted by key, then owner.
func (t *Reader) List(ctx context.Context, o ListOptions) (values []Value, err error) {
	id, err := t.r.ownerOrSelf(o.Owner)
	if err != nil {
		return nil, err
	}
	err = t.do(ctx, func(tb *loop, tt *topicState) {
		records := tt.state.List(o.Prefix)
		if o.Owner != "" {
			records = tt.state.ListOwned(id, o.Prefix)
		}
		var atRisk map[string]bool
		if o.AtRisk {
			atRisk = tb.atRisk(tt)
		}
		for _, rec := range records {
			if o.LiveOwners && !tb.isLive(rec.Author()) || o.AtRisk && !atRisk[rec.Entry.Key] {
				continue
			}
			if rec = tt.state.Visible(rec); o.Tombstones || rec.Live() {
				values = append(values, tt.value(rec))
			}
		}
	})
	return values, err
}

// Digest sums up what this replica holds of the topic.
func (t *Reader) Digest(ctx context.Context) (d Digest, err error) {
	err = t.do(ctx, func(_ *loop, tt *topicState) {
		totals := tt.state.Totals()
		d = Digest{
			Topic: t.name, Fingerprint: tt.state.Fingerprint(), Owners: totals.Owners,
			Keys: totals.Keys, Tombstones: totals.Tombstones, Bytes: totals.Bytes,
		}
	})
	return d, err
}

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
	stopped := t.do(ctx, func(_ *loop, tt *topicState) {
		if v = tt.versions(key, id); len(v.Values) == 0 {
			err = fmt.Errorf("%w: %q", ErrNotFound, key)
		}
	})
	return v, errors.Join(stopped, err)
}

func (tt *topicState) versions(key string, owner gossipstate.ID) (v Versions) {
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

// Prove is the proof of the entry that Get would read, or of the tombstone in its place: who has it needs only the names of
// network and topic to check that the owner signed it. ErrNotFound when there is neither.
func (t *Reader) Prove(ctx context.Context, key string, owner peer.ID) (p gossipstate.Proof, err error) {
	id, err := t.r.ownerOrSelf(owner)
	if err != nil {
		return gossipstate.Proof{}, err
	}
	stopped := t.do(ctx, func(_ *loop, tt *topicState) {
		if owner == "" {
			if rec := tt.read(key, id); rec.Entry != nil {
				id = rec.Owner
			}
		}
		var ok bool
		if p, ok = tt.state.Prove(id, key); !ok {
			err = fmt.Errorf("%w: %q", ErrNotFound, key)
		}
	})
	return p, errors.Join(stopped, err)
}
