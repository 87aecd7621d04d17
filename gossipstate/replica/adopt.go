// This file holds Adoption, which restores the keys of a backup by writing them as this node's own.

package replica

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// ErrBackupTooLarge is returned by Adoption.Add when the keys added so far exceed Config.MaxMemory.
var ErrBackupTooLarge = errors.New("the keys of the export do not fit into this node's state memory")

// AdoptOptions are the options of an Adoption. The zero value adopts every key.
type AdoptOptions struct {
	Prefix string // only keys with this prefix
	DryRun bool   // change nothing, and report what would happen
}

// Adoption restores a backup by writing its keys as this node's own, so that they depend neither on their former owners nor on the
// age of the backup. It covers the shared keys of all owners, and the owned keys ("~/", "work/") that this node's identity signed.
//
// Add every snapshot of an export, in the order of Export, and then call Commit once. A missing snapshot may hold the deletion of a
// key, which would then be restored. An Adoption is not safe for concurrent use.
type Adoption struct {
	r      *Replica
	dryRun bool
	backup *backup
}

// Adopt begins an Adoption.
func (r *Replica) Adopt(o AdoptOptions) *Adoption {
	return &Adoption{r: r, dryRun: o.DryRun, backup: newBackup(r, o.Prefix)}
}

// Add reads one snapshot and changes nothing yet. Errors: *UnknownTopicError, after which other snapshots may follow, and
// ErrBackupTooLarge.
func (a *Adoption) Add(s *Snapshot) error {
	if !a.r.hasTopic(s.topic) {
		return &UnknownTopicError{s.topic}
	}
	if err := a.backup.add(s); err != nil {
		return err
	}
	if a.backup.bytes > a.r.cfg.MaxMemory {
		return ErrBackupTooLarge
	}
	return nil
}

// Adopted counts the keys of a backup by outcome.
type Adopted struct {
	Written   int // written as this node's own
	Unchanged int // this node owns the same value already
	Deleted   int // deleted or expired in the backup, and deleted now because the network held an older value
	Gone      int // deleted or expired in the backup, and left as they are
	Skipped   int // owned keys of other nodes, which only those nodes can write

	// Conflicts are the keys that were left alone because the network holds a different value, or a deletion, that may be newer
	// than the backup. They are sorted by topic, in the order of the configuration, and then by key.
	Conflicts []AdoptConflict
}

// AdoptConflict is a key that an Adoption did not write.
type AdoptConflict struct {
	Topic, Key string
	Owner      peer.ID // owner of the entry that is kept
	Deleted    bool    // that entry is a deletion, or has expired
}

// Commit writes the keys, one commit for each topic, and returns when they are on this node's disk. It checks all topics first:
// after a *gossipstate.QuotaError or a *NotAllowedError nothing was written. Other errors are those of Topic.Write; they leave the
// earlier topics written, and a second Adoption completes the work.
func (a *Adoption) Commit(ctx context.Context) (adopted Adopted, err error) {
	if err := a.r.awaitReady(ctx); err != nil {
		return Adopted{}, err
	}
	stopped := a.r.do(ctx, func(t *loop) { adopted, err = a.commit(t, time.Now()) })
	return adopted, errors.Join(stopped, a.r.explainQuota(ctx, err))
}

func (a *Adoption) commit(t *loop, now time.Time) (Adopted, error) {
	adopted := Adopted{Skipped: a.backup.skipped}
	writes := map[string]*ownWrite{}
	for _, name := range a.r.Topics() {
		tt := t.topics[name]
		mutations := adopted.plan(tt, a.backup.topics[name], uint64(now.UnixMilli()))
		if len(mutations) == 0 {
			continue
		}
		err := t.access.checkWrite(tt.name, mutations)
		if err == nil {
			_, err = t.fitQuota(tt, mutations, now)
		}
		if err != nil {
			return Adopted{}, fmt.Errorf("topic %s: %w", name, err)
		}
		writes[name] = &ownWrite{mutations: mutations}
	}
	for _, name := range a.r.Topics() {
		if w := writes[name]; w != nil && !a.dryRun {
			if t.commitGroup(t.topics[name], []*ownWrite{w}); w.err != nil {
				return Adopted{}, fmt.Errorf("topic %s: %w", name, w.err)
			}
		}
	}
	return adopted, nil
}

// plan returns the mutations that restore keys on a topic, and counts each key. now is in unix ms.
func (a *Adopted) plan(tt *topicState, keys map[string]*backupKey, now uint64) (mutations []gossipstate.Mutation) {
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		k, held := keys[key], tt.signed(key, tt.self)
		saved := k.winner.Entry
		switch {
		case !readable(saved, now):
			if !readable(held.Entry, now) || !k.supersedes(held) {
				a.Gone++
				continue
			}
			a.Deleted++
			mutations = append(mutations, gossipstate.Mutation{Key: key, Delete: true, Clock: k.clockAbove(held)})
		case held.Entry == nil || k.supersedes(held) && !sameValue(held.Entry, saved):
			a.Written++
			mutations = append(mutations, rewrite(saved, k.clockAbove(held)))
		case !sameValue(held.Entry, saved):
			a.Conflicts = append(a.Conflicts, AdoptConflict{
				Topic: tt.name, Key: key, Owner: PeerOf(held.Owner), Deleted: !readable(held.Entry, now),
			})
		case sameValue(tt.state.GetOwned(tt.self, key).Entry, saved):
			a.Unchanged++
		default: // with the same clock, the copy cannot beat a newer write that has not arrived yet
			a.Written++
			mutations = append(mutations, rewrite(held.Entry, held.Entry.Clock))
		}
	}
	return mutations
}

// readable reports whether e is a value that has not expired at now, in unix ms.
func readable(e *wire.Entry, now uint64) bool {
	return e != nil && !e.Tombstone && (e.Expires == 0 || e.Expires > now)
}

// rewrite is the mutation that writes the value of e with the given clock.
func rewrite(e *wire.Entry, clock gossipstate.Clock) gossipstate.Mutation {
	return gossipstate.Mutation{
		Key: e.Key, Value: e.Value, ContentType: e.ContentType, Written: e.Written, Expires: e.Expires, Clock: clock,
	}
}

// backup is the merged view of an export's snapshots, limited to the keys that this node could adopt.
type backup struct {
	self    gossipstate.ID
	prefix  string
	topics  map[string]map[string]*backupKey
	skipped int // live owned keys of other owners
	bytes   int // estimate of the memory in use

	// The write rules of the export hide some entries. They apply only if this node trusts an authority that signed them.
	roots   []gossipstate.ID
	lists   *gossipstate.State   // the copies on members that hold an access list
	writers *gossipstate.Writers // the write rules of those lists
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

// backupEntryBytes estimates the memory that a backup needs per entry, in addition to the key and value. Guess.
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
