package gossipstate

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// DefaultHistoryPerKey is how many superseded values of one key a History keeps by default.
	DefaultHistoryPerKey = 8
	// DefaultHistoryBytes bounds a History by default, in bytes. A guess: the values of a busy day of settings.
	DefaultHistoryBytes = 4 << 20
	// historyOverhead is what one remembered value is reckoned at beside Entry.Size, in bytes: its place in the list, and its share of
	// the map. Measured with values of 32 bytes: 359 with one a key, 216 with four.
	historyOverhead = 320
	// historyBlock is how many bytes of values are allocated at a time.
	historyBlock = 8 << 10
)

// History remembers, in memory alone, the values that were replaced, deleted or lost while it looked on: it is fed the Events
// of a State. It is bounded twice, by count for each key and by bytes in all, and drops the oldest first. Keys under
// WorkPrefix and the topic Members are not remembered: they change all the time and nobody goes back to them. Not safe for
// concurrent use.
//
// What it remembers lies together. Values come one by one, stay for hours and are small: allocated alone, each might keep a page of
// memory that was otherwise free.
type History struct {
	topic    string
	perKey   int
	maxBytes int
	bytes    int
	dropped  uint64 // of all keys, for want of room
	keys     map[historyKey]keyHistory
	past     []remembered // oldest first; the first is none that was dropped
	first    int          // number of past[0], counted from the first value ever
	block    []byte       // the next values go behind its last
	gone     int          // bytes of what was dropped since gather
}

// historyKey is what has one history: a shared key, or the key of one owner.
type historyKey struct {
	owner ID // zero for shared keys
	key   [32]byte
}

type keyHistory struct {
	newest, count int  // values hang together from the newest
	cut           bool // older ones were dropped
}

// remembered is one value; zero when it was dropped.
type remembered struct {
	of      historyKey
	owner   ID
	clock   Clock
	version Version
	older   int    // the value of the same key before this one, if there is any
	size    int    // as it is reckoned
	entry   []byte // encoded
}

func (r *remembered) is(rec Record) bool {
	return r.owner == rec.Owner && r.clock == rec.Entry.Clock && r.version == rec.Entry.Version
}

// NewHistory remembers at most perKey values of each key of topic, and at most maxBytes in all, each value reckoned at its
// Entry.Size and 320 bytes. With 0 of either it remembers nothing.
func NewHistory(topic string, perKey, maxBytes int) *History {
	return &History{topic: topic, perKey: perKey, maxBytes: maxBytes, keys: map[historyKey]keyHistory{}}
}

func (h *History) keyOf(owner ID, key string) historyKey {
	if Shared(h.topic, key) {
		owner = ID{}
	}
	return historyKey{owner, wire.KeyHash(key)}
}

// Take remembers what events of the topic replaced. What is there already is not remembered twice.
func (h *History) Take(events []Event) {
	for i := range events {
		e := &events[i]
		if e.Old.Live() && h.topic != Members && !Internal(e.Key) {
			h.add(h.keyOf(e.Old.Owner, e.Key), e.Old)
		}
	}
}

func (h *History) add(key historyKey, rec Record) {
	size := rec.Entry.Size() + historyOverhead
	if h.perKey <= 0 || size > h.maxBytes {
		h.dropped++
		return
	}
	oldest := 0
	for n, r := range h.of(key) {
		if r.is(rec) {
			return
		}
		oldest = n
	}
	h.push(remembered{
		of: key, owner: rec.Owner, clock: rec.Entry.Clock, version: rec.Entry.Version,
		size: size, entry: wire.AppendEntry(nil, rec.Entry),
	}, h.dropped > 0) // it may have been dropped altogether before
	if h.keys[key].count > h.perKey {
		h.drop(oldest)
	}
	for h.bytes > h.maxBytes {
		h.dropped++
		h.drop(h.first)
	}
	if h.gone > h.bytes+historyBlock {
		h.gather()
	}
}

// of are the values of key with their numbers, newest first.
func (h *History) of(key historyKey) iter.Seq2[int, *remembered] {
	return func(yield func(int, *remembered) bool) {
		k := h.keys[key]
		for n := k.newest; k.count > 0; k.count-- {
			r := &h.past[n-h.first]
			if !yield(n, r) {
				return
			}
			n = r.older
		}
	}
}

// push makes r the newest value. cut is for a key that has none.
func (h *History) push(r remembered, cut bool) {
	k, known := h.keys[r.of]
	if !known {
		k.cut = cut
	}
	r.older, r.entry = k.newest, h.own(r.entry)
	k.newest = h.first + len(h.past)
	k.count++
	h.keys[r.of] = k
	h.past = append(h.past, r)
	h.bytes += r.size
}

// own is a copy of b.
func (h *History) own(b []byte) []byte {
	if len(b) > historyBlock/4 {
		return bytes.Clone(b)
	}
	if len(b) > cap(h.block)-len(h.block) {
		h.block = make([]byte, 0, historyBlock)
	}
	h.block = append(h.block, b...)
	return h.block[len(h.block)-len(b) : len(h.block) : len(h.block)]
}

// drop forgets value n, which is the oldest of its key.
func (h *History) drop(n int) {
	r := &h.past[n-h.first]
	k := h.keys[r.of]
	k.count, k.cut = k.count-1, true
	h.keys[r.of] = k
	if k.count == 0 {
		delete(h.keys, r.of)
	}
	h.clear(r)
	for len(h.past) > 0 && h.past[0].entry == nil {
		h.past, h.first = h.past[1:], h.first+1
	}
}

func (h *History) clear(r *remembered) {
	h.bytes -= r.size
	h.gone += r.size
	*r = remembered{}
}

// gather moves the values together that are left: those that were dropped leave gaps, which keep their memory.
func (h *History) gather() {
	past, keys := h.past, h.keys
	h.keys, h.past, h.first = make(map[historyKey]keyHistory, len(keys)), make([]remembered, 0, h.Len()), 0
	h.block, h.bytes, h.gone = nil, 0, 0
	for _, r := range past {
		if r.entry != nil {
			h.push(r, keys[r.of].cut)
		}
	}
}

// Prune forgets the values of all owners that are not held: whoever is forgotten leaves nothing behind.
func (h *History) Prune(held func(ID) bool) {
	pruned := false
	for i := range h.past {
		r := &h.past[i]
		if r.entry == nil || held(r.owner) {
			continue
		}
		k := h.keys[r.of]
		k.cut = true
		h.keys[r.of] = k
		h.dropped++
		h.clear(r)
		pruned = true
	}
	if pruned {
		h.gather()
	}
}

// sameValue reports whether a and b are one write: the same entry of one owner, or copies of it with the same clock.
func sameValue(a, b Record) bool {
	if a.Owner != b.Owner {
		return a.Entry.Clock == b.Entry.Clock && a.write().SameValue(b.write())
	}
	return a.Entry.Clock == b.Entry.Clock && a.Entry.Version == b.Entry.Version
}

// Of lists the values of key that are remembered, by falling clock, then falling owner; owner matters for keys that are their
// writer's alone. cut says that there may have been more, which were dropped for want of room.
func (h *History) Of(owner ID, key string) (past []Record, cut bool) {
	of := h.keyOf(owner, key)
	k, known := h.keys[of]
	if !known {
		return nil, h.dropped > 0
	}
	for _, r := range h.of(of) {
		if e, err := wire.UnmarshalEntry(r.entry); err == nil { // it is as it was encoded
			past = append(past, Record{r.owner, &e})
		}
	}
	sortNewestFirst(past)
	return past, k.cut
}

// Len is how many values are remembered, Bytes what they are reckoned at.
func (h *History) Len() (n int) {
	for _, k := range h.keys {
		n += k.count
	}
	return n
}
func (h *History) Bytes() int { return h.bytes }

func sortNewestFirst(records []Record) {
	slices.SortStableFunc(records, func(a, b Record) int {
		return cmp.Or(cmp.Compare(b.Entry.Clock, a.Entry.Clock), b.Owner.Compare(a.Owner), cmp.Compare(b.Entry.Version, a.Entry.Version))
	})
}

// Versions lists what is known to have stood under key, by falling clock, then falling owner: what stands now, a tombstone
// included, other owners' live entries, which lost, and what h remembers. For a key that is its writer's alone owner says
// whose. cut says that older ones were dropped. h begins empty with the process: what was replaced before is not there.
func (s *State) Versions(h *History, owner ID, key string) (versions []Record, cut bool) {
	now := s.GetOwned(owner, key)
	var held []Record
	if Shared(s.cfg.Domain.Topic, key) {
		now, held = s.Get(key), s.Writers(key)
		sortNewestFirst(held)
	}
	past, cut := h.Of(owner, key)
	if now.Entry != nil {
		versions = append(versions, s.Visible(now))
	}
	for _, rec := range slices.Concat([]Record{now}, held, past) {
		if rec.Live() && !slices.ContainsFunc(versions, func(v Record) bool { return v.Live() && sameValue(v, rec) }) {
			versions = append(versions, rec)
		}
	}
	sortNewestFirst(versions)
	return versions, cut
}
