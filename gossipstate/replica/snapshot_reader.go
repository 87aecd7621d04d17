// This file verifies a saved Snapshot one update at a time. The root needs only the hashes of the entries, so a node can
// verify a state that it could not hold, and take some keys from it.

package replica

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// keptEntryBytes is the memory that an entry of an excerpt takes besides its Size: a wire.Entry, rounded up.
const keptEntryBytes = 128

// ReadOptions limit what a SnapshotReader keeps of a topic other than "members". The zero value keeps everything.
type ReadOptions struct {
	// Keep selects the entries that the snapshot keeps. If it is set, the snapshot has no Updates, and Import refuses it.
	Keep func(topic, key string) bool
	// MaxMemory is in bytes; 0 is no limit. A snapshot that needs more keeps no entries, and Import, Adoption and Restoration refuse it.
	MaxMemory int
}

// MaxMemory returns Config.MaxMemory.
func (r *Replica) MaxMemory() int { return r.cfg.MaxMemory }

// SnapshotReader is OpenSnapshot for updates that arrive one at a time. It must not be used after an error.
type SnapshotReader struct {
	domain  wire.Domain
	options ReadOptions

	added  int              // updates
	last   wire.Update      // the latest of them
	hashes []wire.EntryHash // of all entries
	bytes  uint64           // of all entries

	parts     []wire.Verified
	kept      []gossipstate.Entry
	keptBytes int
	tooLarge  bool
}

// NewSnapshotReader returns a reader for one owner's state on a topic.
func NewSnapshotReader(network, topic string, o ReadOptions) *SnapshotReader {
	if topic == wire.Members { // it has the base limits, and every other topic depends on it
		o = ReadOptions{}
	}
	return &SnapshotReader{domain: wire.Domain{Network: network, Topic: topic, Large: true}, options: o}
}

// OpenSnapshot decodes the result of Snapshot.Updates and verifies it for network and topic: the order of the parts, the limits, the
// signature and the root over all entries. It works offline, on any node and at any later time. heard may be zero. Errors wrap
// wire.ErrMalformed, wire.ErrTooLarge, wire.ErrBadSignature or gossipstate.ErrRootMismatch.
func OpenSnapshot(network, topic string, updates [][]byte, heard time.Time) (*Snapshot, error) {
	r := NewSnapshotReader(network, topic, ReadOptions{})
	for _, update := range updates {
		if err := r.Add(update); err != nil {
			return nil, err
		}
	}
	return r.Finish(heard)
}

// Add verifies the next update, and does not retain its argument. The errors are those of OpenSnapshot.
func (r *SnapshotReader) Add(update []byte) error {
	if err := r.domain.Validate(); err != nil {
		return fmt.Errorf("%w: %w", wire.ErrMalformed, err)
	}
	if r.added == MaxLargeParts {
		return fmt.Errorf("%w: more than %d parts", wire.ErrMalformed, MaxLargeParts)
	}
	u, err := wire.UnmarshalUpdate(update)
	if err != nil {
		return err
	}
	if !r.continuesWith(&u) {
		return fmt.Errorf("%w: part %d does not continue a complete snapshot", wire.ErrMalformed, r.added+1)
	}
	v, err := wire.Verify(r.domain, u)
	if err != nil {
		return err
	}
	r.added, r.last, r.hashes = r.added+1, u, append(r.hashes, v.Hashes()...)
	for i := range u.Entries {
		r.bytes += uint64(u.Entries[i].Size())
	}
	if len(r.hashes) > int(u.Digest.Entries) || r.bytes > u.Digest.Bytes {
		return r.mismatch()
	}
	r.keep(v)
	return nil
}

// continuesWith reports whether u can be the next part. The owner may have written since the last one was made.
func (r *SnapshotReader) continuesWith(u *wire.Update) bool {
	switch last := &r.last; {
	case u.Previous != 0:
		return false
	case r.added == 0:
		return true
	case !last.More, u.Digest.Owner != last.Digest.Owner, u.Digest.Generation != last.Digest.Generation:
		return false
	case u.Digest.Version < last.Digest.Version, u.Digest.Floor != last.Digest.Floor:
		return false
	default:
		return len(u.Entries) == 0 || last.Entries[len(last.Entries)-1].Compare(&u.Entries[0]) < 0
	}
}

// keep retains what the options ask for. The size of a whole state is known from its digest, before any of it is held.
func (r *SnapshotReader) keep(v wire.Verified) {
	switch u := v.Update(); {
	case r.tooLarge:
		return
	case r.options.Keep == nil:
		r.parts, r.keptBytes = append(r.parts, v), gossipstate.Footprint(&u.Digest)
	default:
		for _, e := range u.Entries {
			if r.options.Keep(r.domain.Topic, e.Key) {
				e.Key, e.Value = strings.Clone(e.Key), bytes.Clone(e.Value) // a slice would retain the whole update
				r.kept, r.keptBytes = append(r.kept, e), r.keptBytes+e.Size()+keptEntryBytes
			}
		}
	}
	if r.options.MaxMemory > 0 && r.keptBytes > r.options.MaxMemory {
		r.parts, r.kept, r.tooLarge = nil, nil, true
	}
}

// Finish checks the entries of all updates against the signed root, and returns the snapshot. The errors are those of OpenSnapshot.
func (r *SnapshotReader) Finish(heard time.Time) (*Snapshot, error) {
	d := r.last.Digest
	if r.added == 0 || r.last.More {
		return nil, fmt.Errorf("%w: part %d is missing", wire.ErrMalformed, r.added+1)
	}
	if root, ok := gossipstate.RootOf(r.hashes); !ok || root != d.Root || len(r.hashes) != int(d.Entries) || r.bytes != d.Bytes {
		return nil, r.mismatch()
	}
	s := &Snapshot{topic: r.domain.Topic, heard: heard, parts: r.parts}
	if r.parts == nil {
		s.excerpt = &excerpt{digest: d, entries: r.kept, tooLarge: r.tooLarge}
	}
	return s, nil
}

func (r *SnapshotReader) mismatch() error {
	d := &r.last.Digest
	return fmt.Errorf("%w: %s at generation %d version %d", gossipstate.ErrRootMismatch, d.Owner, d.Generation, d.Version)
}
