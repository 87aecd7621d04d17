// This file keeps the work keys of a dropped owner until the worker pool has had time to record its finished jobs.
// The pool may not see them go: it may not have started yet, may lag behind, or may crash before its next commit.

package holder

import (
	"bytes"
	"encoding/gob"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/disk"
)

const (
	// FormerWorkFor is how long the node must have been able to write before the keys go. A pool needs about 2 s.
	FormerWorkFor = 30 * time.Second
	// maxOpenFormerWork bounds the keys in a non-private network, in bytes: the quotas of four owners. Guess.
	maxOpenFormerWork = 4 << 20
	// formerKeyBytes estimates the memory of one key, besides its name and value.
	formerKeyBytes = 100

	formerWorkRecord = "former-work/" // followed by a topic; see store.Store.SetLocal
)

// formerWork holds the work keys of the owners that were recently dropped from one topic.
type formerWork struct {
	keys    []FormerKey // in the order in which they went
	free    int         // bytes
	changed bool        // since the last save
}

// FormerKey is stored with gob, so its exported names must not change.
type FormerKey struct {
	Owner gossipstate.ID
	Key   string
	Value []byte
	until time.Time // zero while the node cannot write
}

func (k *FormerKey) size() int { return formerKeyBytes + len(k.Key) + len(k.Value) }

// loadFormerWork returns the keys that an earlier process has stored for a topic.
func (h *Holder) loadFormerWork(topic string) (w formerWork) {
	w.free = maxOpenFormerWork
	switch {
	case h.cfg.Follower:
		return formerWork{}
	case h.cfg.Trusted:
		w.free = h.cfg.MaxMemory / 2
	}
	stored, err := h.Disk.Record(formerWorkRecord + topic)
	if len(stored) > 0 {
		err = gob.NewDecoder(bytes.NewReader(stored)).Decode(&w.keys)
	}
	if err != nil {
		h.driver.Log(Warn, "cannot read the jobs of recently retired members", "topic", topic, "error", err)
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
	if k := (FormerKey{Owner: e.Old.Owner, Key: e.Key, Value: e.Old.Entry.Value}); k.size() <= w.free {
		k.Key, k.Value = strings.Clone(k.Key), bytes.Clone(k.Value) // a slice would retain the whole copy
		w.keys, w.free, w.changed = append(w.keys, k), w.free-k.size(), true
	}
}

// expire drops the keys whose time is over.
func (w *formerWork) expire(writable bool, now time.Time) {
	var kept []FormerKey
	for _, k := range w.keys {
		switch {
		case !writable:
			k.until = time.Time{}
		case k.until.IsZero():
			k.until = now.Add(FormerWorkFor)
		case now.After(k.until):
			w.free, w.changed = w.free+k.size(), true
			continue
		}
		kept = append(kept, k)
	}
	w.keys = kept
}

func (w *formerWork) save(d *disk.Disk, topic string) error {
	var encoded bytes.Buffer
	if len(w.keys) > 0 {
		if err := gob.NewEncoder(&encoded).Encode(w.keys); err != nil {
			return err
		}
	}
	err := d.SetRecord(formerWorkRecord+topic, encoded.Bytes())
	w.changed = err != nil
	return err
}

// FormerWork returns the keys in the order in which they went.
func (tt *Topic) FormerWork() []FormerKey { return tt.formerWork.keys }
