package apiclient

import (
	"cmp"
	"context"
	"crypto/sha256"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// foreignID is an event ID that no process issues. A node answers it with a gap and a snapshot, once it has been current.
const foreignID = "18446744073709551615"

// StateOptions is api.WatchOptions, which documents the fields.
type StateOptions struct {
	Prefix        string
	Initial       bool
	Since         *uint64
	Exact         bool
	SkipUnchanged bool
	AwaitCurrent  bool
	UserKeys      bool
}

// Entry is what a StateWatch needs of an event's data.
type Entry struct {
	Key, Owner string
	Version    uint64
	Value      []byte
	Unchanged  bool // the key had the same value before the event
}

// StateWatch continues one watch of the state over many connections. Event IDs do not survive a restart of the node, so
// it remembers the keys and compares them with the node's snapshot. It also filters.
type StateWatch struct {
	topic    string
	options  StateOptions
	compares bool // otherwise events are only passed on

	since    *uint64               // ID of the last event; nil until a snapshot is complete
	known    map[entryID]entryMark // nil if the watch began without a snapshot
	mute     bool                  // the snapshot is the starting point, which the caller did not ask to see
	unsynced bool                  // the caller waits for the event "synced"

	fresh    bool             // no event has arrived on this connection yet
	snapshot map[entryID]bool // the keys of the snapshot that is arriving; nil between snapshots
}

// entryID identifies a key. owner is "" for a shared key.
type entryID struct{ key, owner string }

// entryMark identifies a key's value. The version alone does not, because two owners can write the same version.
type entryMark struct {
	version uint64
	hash    [sha256.Size]byte
	owner   string
}

// NewStateWatch returns a watch of a topic. Reconnecting needs compares.
func NewStateWatch(topic string, o StateOptions, compares bool) *StateWatch {
	compares = compares || o.SkipUnchanged || o.AwaitCurrent
	w := &StateWatch{topic: topic, options: o, compares: compares, since: o.Since, unsynced: true}
	if o.Since == nil {
		w.known, w.mute = map[entryID]entryMark{}, !o.Initial
	}
	return w
}

// Open continues the stream on a new connection. Pass each of its events to Take.
func (w *StateWatch) Open(ctx context.Context, c *Conn) iter.Seq2[Event, error] {
	query := Params("topic", w.topic, "prefix", w.options.Prefix)
	w.fresh, w.snapshot = true, nil
	switch {
	case w.since != nil:
		query.Set("since", strconv.FormatUint(*w.since, 10))
	case w.options.AwaitCurrent, len(w.known) > 0: // in the latter case, a snapshot was interrupted
		query.Set("since", foreignID)
		w.snapshot = map[entryID]bool{}
	case w.compares || w.options.Initial:
		query.Set("initial", "true")
		w.snapshot = map[entryID]bool{}
	}
	return c.Stream(ctx, http.MethodGet, "/v1/watch/state", query, nil, new(string))
}

// Take records an event with its entry. It returns the deletions that the caller has missed, and whether the caller gets
// the event after them.
func (w *StateWatch) Take(e Event, v Entry) (deleted []Entry, report bool) {
	fresh := w.fresh
	w.fresh = false
	if e.ID != 0 {
		w.since = new(e.ID)
	}
	if w.options.Exact && v.Key != "" && v.Key != w.options.Prefix {
		return nil, false
	}
	if w.options.UserKeys && isInternal(v.Key) && !isInternal(w.options.Prefix+"/") {
		return nil, false
	}
	if !w.compares {
		return nil, true
	}
	switch e.Name {
	case "synced":
		return w.endSnapshot()
	case "gap":
		return nil, w.beginSnapshot(fresh)
	case "put":
		return nil, w.put(v)
	case "lost":
		return nil, !w.options.SkipUnchanged
	case "del":
		delete(w.known, w.idOf(v))
	}
	return nil, true
}

// isInternal follows gossipstate.Internal, which this package cannot import.
func isInternal(key string) bool {
	return strings.HasPrefix(key, "work/") || strings.HasPrefix(key, "~/.p2pnode/")
}

// idOf follows gossipstate.Shared, which this package cannot import. A test compares the two.
func (w *StateWatch) idOf(v Entry) entryID {
	if w.topic == "members" || strings.HasPrefix(v.Key, "~/") || strings.HasPrefix(v.Key, "work/") {
		return entryID{v.Key, v.Owner}
	}
	return entryID{key: v.Key}
}

// put records a value, and reports whether the caller gets it.
func (w *StateWatch) put(v Entry) bool {
	id, mark := w.idOf(v), entryMark{v.Version, sha256.Sum256(v.Value), v.Owner}
	old := w.known[id]
	if w.known != nil {
		w.known[id] = mark
	}
	if w.snapshot == nil {
		return !w.options.SkipUnchanged || !v.Unchanged
	}
	w.snapshot[id] = true
	rewritten := old.version != mark.version && !w.options.SkipUnchanged
	return !w.mute && (old.hash != mark.hash || rewritten)
}

// beginSnapshot handles a gap, and reports whether the caller gets it.
func (w *StateWatch) beginSnapshot(reconnected bool) bool {
	w.since, w.snapshot = nil, map[entryID]bool{}
	if w.known == nil {
		w.known = map[entryID]entryMark{}
	} else if reconnected || w.options.SkipUnchanged {
		return false
	}
	for id, mark := range w.known { // a gap promises the caller all keys
		w.known[id] = entryMark{version: mark.version, owner: mark.owner}
	}
	w.unsynced = true
	return true
}

// endSnapshot returns the known keys that the snapshot lacks, sorted, and whether the caller waits for "synced".
func (w *StateWatch) endSnapshot() (deleted []Entry, report bool) {
	for id, last := range w.known {
		if w.snapshot == nil || w.snapshot[id] {
			continue
		}
		if delete(w.known, id); !w.mute {
			deleted = append(deleted, Entry{Key: id.key, Owner: last.owner, Version: last.version})
		}
	}
	slices.SortFunc(deleted, func(x, y Entry) int {
		return cmp.Or(cmp.Compare(x.Key, y.Key), cmp.Compare(x.Owner, y.Owner))
	})
	report = w.unsynced
	w.snapshot, w.mute, w.unsynced = nil, false, false
	return deleted, report
}
