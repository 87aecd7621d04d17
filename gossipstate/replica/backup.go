package replica

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// backup is the merged view of the snapshots of an export, as far as this node could adopt it.
type backup struct {
	self    gossipstate.ID
	prefix  string
	topics  map[string]map[string]*backupKey
	skipped int // live owned keys of other owners
	bytes   int // estimate of the memory in use

	// The write rules of the export hide some entries. They apply only if this node trusts an authority that signed them.
	roots   []gossipstate.ID
	lists   *gossipstate.State   // the copies on members that hold an access list
	writers *gossipstate.Writers // by these lists
}

// backupKey is what an export holds under one key.
type backupKey struct {
	winner gossipstate.Record
	tied   bool // a different entry has the same clock
	stamps []entryStamp
}

// entryStamp identifies an entry of an export without its value.
type entryStamp struct {
	owner   gossipstate.ID
	clock   gossipstate.Clock
	written uint64
}

// backupEntryBytes is about what a backup needs for an entry beside its key and value. Guess.
const backupEntryBytes = 200

func newBackup(r *Replica, prefix string) *backup {
	b := &backup{
		self: r.self, prefix: prefix, topics: map[string]map[string]*backupKey{},
		lists: gossipstate.New(gossipstate.DefaultConfig(wire.Domain{Network: r.cfg.Network, Topic: wire.Members})),
	}
	if r.gate != nil {
		b.roots = r.gate.roots
	}
	return b
}

func (b *backup) add(s *Snapshot) error {
	if s.topic == wire.Members {
		return b.addList(s)
	}
	if b.topics[s.topic] == nil {
		b.topics[s.topic] = map[string]*backupKey{}
	}
	owner := s.Digest().Owner
	for _, e := range s.Entries() {
		switch shared := gossipstate.Shared(s.topic, e.Key); {
		case !strings.HasPrefix(e.Key, b.prefix):
		case shared && b.writers.Allow(owner, e.Key), !shared && owner == b.self:
			b.put(b.topics[s.topic], owner, e)
		case !shared && !e.Tombstone:
			b.skipped++
		}
	}
	return nil
}

// addList takes the write rules from a snapshot of members.
func (b *backup) addList(s *Snapshot) error {
	inList := func(e wire.Entry) bool { return strings.HasPrefix(e.Key, gossipstate.AccessPrefix) }
	if len(b.roots) == 0 || !slices.ContainsFunc(s.Entries(), inList) {
		return nil
	}
	b.bytes -= b.lists.Footprint()
	for i := range s.parts {
		if _, err := b.lists.Apply(&s.parts[i], wire.ID{}, time.Time{}); err != nil {
			return err
		}
	}
	b.bytes += b.lists.Footprint()
	b.writers = b.lists.Access(b.roots).Writers()
	return nil
}

// put merges one entry by the rule of the protocol: the higher clock wins, and then the larger owner.
func (b *backup) put(keys map[string]*backupKey, owner gossipstate.ID, e wire.Entry) {
	e.Key, e.Value, e.Ext = strings.Clone(e.Key), bytes.Clone(e.Value), nil // a slice would retain the whole snapshot
	e.ContentType = strings.Clone(e.ContentType)
	k := keys[e.Key]
	if k == nil {
		k = &backupKey{}
		keys[e.Key] = k
	}
	k.stamps = append(k.stamps, entryStamp{owner, e.Clock, e.Written})
	b.bytes += backupEntryBytes
	if old := k.winner.Entry; old != nil {
		if e.Clock >= old.Clock {
			k.tied = e.Clock == old.Clock && (k.tied || !sameValue(old, &e))
		}
		if cmp.Or(cmp.Compare(e.Clock, old.Clock), owner.Compare(k.winner.Owner)) <= 0 {
			return
		}
		b.bytes -= old.Size()
	}
	k.winner = gossipstate.Record{Owner: owner, Entry: &e}
	b.bytes += e.Size()
}

// supersedes reports whether the backup is known to be at least as new as held, an entry that the network holds under the key.
//
// Clocks alone cannot tell: a network that was rebuilt counts from 1 again. So the entry must either be in the backup, or be older
// by both its clock and its time of writing. The withdrawal of an entry that lost in the backup counts as that entry.
func (k *backupKey) supersedes(held gossipstate.Record) bool {
	e, saved := held.Entry, k.winner.Entry
	inBackup := slices.ContainsFunc(k.stamps, func(s entryStamp) bool {
		return s.owner == held.Owner && s.clock == e.Clock && (s.written == e.Written || e.Tombstone && s.owner != k.winner.Owner)
	})
	return inBackup || e.Clock < saved.Clock && e.Written <= saved.Written
}

// clockAbove returns the lowest clock with which a copy of the winner beats both held and what the winner beat in the backup. Keeping
// the winner's own clock where possible lets any later write of the key win, even one that this node has not received yet.
func (k *backupKey) clockAbove(held gossipstate.Record) gossipstate.Clock {
	clock := k.winner.Entry.Clock
	if clock < math.MaxUint64 && (k.tied || held.Entry != nil && held.Entry.Clock == clock) {
		return clock + 1
	}
	return clock
}

// sameValue reports whether a and b are both values that a reader cannot tell apart. Either may be nil.
func sameValue(a, b *wire.Entry) bool {
	return a != nil && b != nil && !a.Tombstone && !b.Tombstone &&
		bytes.Equal(a.Value, b.Value) && a.ContentType == b.ContentType && a.Expires == b.Expires
}
