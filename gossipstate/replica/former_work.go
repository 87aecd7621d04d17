// This file keeps the work keys of a dropped owner until the worker pool has had time to record its finished jobs.
// The pool may not see them go: it may not have started yet, may lag behind, or may crash before its next commit.

package replica

import (
	"bytes"
	"context"
	"encoding/gob"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/store"
)

const (
	// formerWorkFor is how long the node must have been able to write before the keys go. A pool needs about 2 s.
	formerWorkFor = 30 * time.Second
	// maxOpenFormerWork bounds the keys in an open network, in bytes: the quotas of four owners. Guess.
	maxOpenFormerWork = 4 << 20
	// formerKeyBytes estimates the memory of one key, besides its name and value.
	formerKeyBytes = 100

	formerWorkRecord = "former-work/" // followed by a topic; see store.Store.SetLocal
)

// formerWork holds the work keys of the owners that were recently dropped from one topic.
type formerWork struct {
	keys    []formerKey // in the order in which they went
	free    int         // bytes
	changed bool        // since the last save
}

// formerKey is stored with gob, so its exported names must not change.
type formerKey struct {
	Owner gossipstate.ID
	Key   string
	Value []byte
	until time.Time // zero while the node cannot write
}

func (k *formerKey) size() int { return formerKeyBytes + len(k.Key) + len(k.Value) }

// loadFormerWork returns the keys that an earlier process has stored for a topic.
func (r *Replica) loadFormerWork(topic string) (w formerWork) {
	w.free = maxOpenFormerWork
	switch {
	case r.follows:
		return formerWork{}
	case r.trusted():
		w.free = r.cfg.MaxMemory / 2
	}
	if r.cfg.Store == nil {
		return w
	}
	stored, err := r.cfg.Store.Local(formerWorkRecord + topic)
	if len(stored) > 0 {
		err = gob.NewDecoder(bytes.NewReader(stored)).Decode(&w.keys)
	}
	if err != nil {
		r.log.Warn("cannot read the jobs of recently retired members", "topic", topic, "error", err)
		w.keys, w.changed = nil, true
	}
	for _, k := range w.keys {
		w.free -= k.size()
	}
	return w
}

// note keeps the value that e removes, if that is a work key which goes with its owner.
func (w *formerWork) note(e *gossipstate.Event, cause Cause) {
	dropped := cause == CauseAccess || cause == CauseForgotten
	if !dropped || e.Kind != gossipstate.EventDelete || !strings.HasPrefix(e.Key, gossipstate.WorkPrefix) {
		return
	}
	if k := (formerKey{Owner: e.Old.Owner, Key: e.Key, Value: e.Old.Entry.Value}); k.size() <= w.free {
		k.Key, k.Value = strings.Clone(k.Key), bytes.Clone(k.Value) // a slice would retain the whole copy
		w.keys, w.free, w.changed = append(w.keys, k), w.free-k.size(), true
	}
}

// expire drops the keys whose time is over.
func (w *formerWork) expire(writable bool, now time.Time) {
	var kept []formerKey
	for _, k := range w.keys {
		switch {
		case !writable:
			k.until = time.Time{}
		case k.until.IsZero():
			k.until = now.Add(formerWorkFor)
		case now.After(k.until):
			w.free, w.changed = w.free+k.size(), true
			continue
		}
		kept = append(kept, k)
	}
	w.keys = kept
}

func (w *formerWork) save(st *store.Store, topic string) error {
	var encoded bytes.Buffer
	if len(w.keys) > 0 {
		if err := gob.NewEncoder(&encoded).Encode(w.keys); err != nil {
			return err
		}
	}
	err := st.SetLocal(formerWorkRecord+topic, encoded.Bytes())
	w.changed = err != nil
	return err
}

// FormerWork returns the keys under gossipstate.WorkPrefix of the owners that were retired, revoked or forgotten in the
// last 30 s in which this node could write, also before a restart. They are in the order in which they were removed.
// Only Owner, Key and Value are set.
func (t *Topic) FormerWork(ctx context.Context) (values []Value, err error) {
	err = t.read(ctx, func(tb *loop, tt *topicState) {
		for _, k := range tt.formerWork.keys {
			if _, returned := tt.state.Item(k.Owner); !returned || tb.access.list.ReadOnly(k.Owner) {
				values = append(values, Value{Owner: PeerOf(k.Owner), Key: k.Key, Value: k.Value})
			}
		}
	})
	return values, err
}
