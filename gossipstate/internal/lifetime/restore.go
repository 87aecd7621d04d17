package lifetime

import (
	"bytes"
	"cmp"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file decides which keys of a backup are written again. For example:
//
//  1. Node A writes keys j, k and m, and an operator makes a backup.
//  2. All disks are lost. In the rebuilt network, B writes a new value of k.
//  3. The operator restores the backup on C, which merges the saved copies into a Backup.
//  4. Plan compares each key with what C holds. C writes j and m again, and keeps B's k because it may be newer.
//
// Keys that the network has removed on purpose since the backup are not written again (restore_outdated.go).

// backupEntryBytes estimates the memory that a Backup needs per entry or copy, besides keys and values. Guess.
const backupEntryBytes = 200

// Backup is the merged view of the copies in a backup or an export, limited to the keys that one node could write.
type Backup struct {
	Bytes   int // estimate of the memory in use
	Skipped int // live owned keys of other owners

	self        gossipstate.ID
	prefix      string
	keys        map[string]map[string]*backupKey // by topic
	copies      map[string][]wire.Item           // by topic
	authorities []wire.Item                      // the copies on members that hold an access list
}

// backupKey is what a backup holds under one key.
type backupKey struct {
	winner gossipstate.Record
	tied   bool // a different entry has the same clock
	stamps []backupStamp
}

// backupStamp identifies an entry of a backup without its value.
type backupStamp struct {
	owner   gossipstate.ID
	clock   gossipstate.Clock
	written uint64
}

// NewBackup returns an empty Backup of the keys with the given prefix, to be restored by self.
func NewBackup(self gossipstate.ID, prefix string) *Backup {
	return &Backup{self: self, prefix: prefix, keys: map[string]map[string]*backupKey{}, copies: map[string][]wire.Item{}}
}

// AddAuthority records the digest of a copy on members that holds an access list.
func (b *Backup) AddAuthority(d gossipstate.Digest) {
	b.authorities = append(b.authorities, wire.Item{Owner: d.Owner, Generation: d.Generation, Version: d.Version})
	b.Bytes += backupEntryBytes
}

// Add merges one owner's copy on a topic other than members. saved is the access list of the backup.
func (b *Backup) Add(topic string, d gossipstate.Digest, entries []wire.Entry, saved *gossipstate.Access) {
	if b.keys[topic] == nil {
		b.keys[topic] = map[string]*backupKey{}
	}
	b.copies[topic] = append(b.copies[topic], wire.Item{Owner: d.Owner, Generation: d.Generation, Version: d.Version})
	b.Bytes += backupEntryBytes
	for _, e := range entries {
		switch {
		case !strings.HasPrefix(e.Key, b.prefix):
		case saved.ReadOnly(d.Owner): // readers saw none of its keys
		case saved.On(topic).Writers().ExcludesKey(d.Owner, e.Key):
		case gossipstate.Shared(topic, e.Key):
			if saved.Writers().Allow(d.Owner, e.Key) {
				b.put(b.keys[topic], d.Owner, e)
			}
		case d.Owner == b.self:
			b.put(b.keys[topic], d.Owner, e)
		case !e.Tombstone:
			b.Skipped++
		}
	}
}

// Discard frees the keys of a topic, and returns how many shared ones had a value at now, in unix ms.
func (b *Backup) Discard(topic string, now uint64) (values int) {
	for key, k := range b.keys[topic] {
		if gossipstate.Shared(topic, key) && Readable(k.winner.Entry, now) {
			values++
		}
	}
	delete(b.keys, topic)
	return values
}

// put merges one entry.
func (b *Backup) put(keys map[string]*backupKey, owner gossipstate.ID, e wire.Entry) {
	e.Key, e.ContentType = strings.Clone(e.Key), strings.Clone(e.ContentType) // a slice would retain the whole copy
	e.Value, e.Ext = bytes.Clone(e.Value), bytes.Clone(e.Ext)
	k := keys[e.Key]
	if k == nil {
		k = &backupKey{}
		keys[e.Key] = k
	}
	k.stamps = append(k.stamps, backupStamp{owner, e.Clock, e.Written})
	b.Bytes += backupEntryBytes
	r := gossipstate.Record{Owner: owner, Entry: &e}
	if old := k.winner.Entry; old != nil {
		if e.Clock >= old.Clock {
			k.tied = e.Clock == old.Clock && (k.tied || !sameValue(old, &e))
		}
		if mergeOrder(r, k.winner) <= 0 {
			return
		}
		b.Bytes -= old.Size()
	}
	k.winner = r
	b.Bytes += e.Size()
}

// mergeOrder is the order of the merged view.
func mergeOrder(a, b gossipstate.Record) int {
	return cmp.Or(writeOf(a).CompareOrigin(writeOf(b)),
		cmp.Compare(a.Entry.Clock, b.Entry.Clock), a.Owner.Compare(b.Owner))
}

// BackupTarget is the topic into which a backup is restored, as one node holds it.
type BackupTarget struct {
	Topic          string
	State, Members *gossipstate.State
	Life           *Engine
	Access         *gossipstate.Access // nil without authorities
	Trusted        bool                // other members' release notices are believed
	Now            uint64              // unix ms
	Overwrite      bool                // the backup's values replace later values and deletions
}

// BackupOutcome is what a restore does with one key.
type BackupOutcome int

const (
	BackupWrite   BackupOutcome = iota // the saved value is written
	BackupCopy                         // another owner holds the saved value, and this node writes a copy of it
	BackupDelete                       // the backup has a deletion, and the network an older value
	BackupOwned                        // this node owns the saved value already
	BackupGone                         // the backup has a deletion or an expired value, and nothing is to be done
	BackupNewer                        // the network has a value or a deletion that may be newer
	BackupRemoved                      // the value was removed since the backup, and no tombstone is left
)

// BackupStep is the decision about one key.
type BackupStep struct {
	Outcome     BackupOutcome
	Saved, Held gossipstate.Record
	Mutation    gossipstate.Mutation
}

// Writes reports whether the step has a Mutation to commit.
func (s BackupStep) Writes() bool { return s.Mutation.Key != "" }

// RaiseDroppedClocks keeps the keys that the backup holds as deleted or expired from starting again at their former versions.
// Call it after the commit of the Plan, which would otherwise give restored keys higher versions too.
func (b *Backup) RaiseDroppedClocks(t BackupTarget) {
	for key, k := range b.keys[t.Topic] {
		switch e := k.winner.Entry; {
		case Readable(e, t.Now), gossipstate.Internal(key):
		case gossipstate.Shared(t.Topic, key):
			t.State.RaiseDroppedClock(e.Clock)
		default:
			t.State.RaiseDroppedOwnedClock(e.Clock)
		}
	}
}

// Plan yields the decision about each key of a topic, sorted by key.
func (b *Backup) Plan(t BackupTarget) iter.Seq[BackupStep] {
	return func(yield func(BackupStep) bool) {
		keys, outdated := b.keys[t.Topic], b.Outdated(t)
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			if k := keys[key]; !yield(b.decide(t, k, outdated[k.winner.Owner])) {
				return
			}
		}
	}
}

func (b *Backup) decide(t BackupTarget, k *backupKey, outdated bool) BackupStep {
	saved := k.winner.Entry
	own := t.State.GetOwned(b.self, saved.Key)
	held := own
	if gossipstate.Shared(t.Topic, saved.Key) {
		held = t.State.Get(saved.Key)
	}
	s := BackupStep{Saved: k.winner, Held: held}
	switch {
	case !Readable(saved, t.Now):
		s.Outcome = BackupGone
		if Readable(held.Entry, t.Now) && k.supersedes(held) {
			s.Outcome, s.Mutation = BackupDelete, gossipstate.Mutation{Key: saved.Key, Delete: true, Clock: k.clockAbove(held)}
		}
	case sameValue(held.Entry, saved) && sameValue(own.Entry, saved):
		s.Outcome = BackupOwned
	case sameValue(held.Entry, saved): // with the same clock, the copy cannot beat a newer write that has yet to arrive
		s.Outcome, s.Mutation = BackupCopy, backupRewrite(held.Entry, held.Entry.Clock)
	case t.overwrites(saved.Key):
		s.Outcome, s.Mutation = BackupWrite, backupRewrite(saved, 0)
		s.Mutation.Written = t.Now // it is a new write, and gets its clock like any other
	case held.Entry != nil && !k.supersedes(held):
		s.Outcome = BackupNewer
	case outdated:
		s.Outcome = BackupRemoved
	default:
		s.Outcome, s.Mutation = BackupWrite, backupRewrite(saved, k.clockAbove(held))
	}
	return s
}

// overwrites reports whether Overwrite applies to key. It does not apply to the keys of jobs and layers, because
// running code depends on their latest values.
func (t BackupTarget) overwrites(key string) bool {
	internal := strings.HasPrefix(key, gossipstate.WorkPrefix) || strings.HasPrefix(key, gossipstate.LayerPrefix)
	return t.Overwrite && !internal
}

// supersedes reports whether the backup is known to be at least as new as held, the network's entry under the key.
//
// Clocks alone cannot tell: a network that was rebuilt counts from 1 again. So the entry must either be in the backup,
// or be older by both its clock and its time of writing.
func (k *backupKey) supersedes(held gossipstate.Record) bool {
	e, saved := held.Entry, k.winner.Entry
	if e.Clock < saved.Clock && e.Written <= saved.Written {
		return true
	}
	return slices.ContainsFunc(k.stamps, func(s backupStamp) bool {
		withdrawsLoser := e.Tombstone && s.owner != k.winner.Owner
		return s.owner == held.Owner && s.clock == e.Clock && (s.written == e.Written || withdrawsLoser)
	})
}

// clockAbove returns the lowest clock with which a copy of the winner beats both held and what the winner beat in the
// backup. Keeping the winner's own clock where possible lets any later write win, even one that has yet to arrive.
func (k *backupKey) clockAbove(held gossipstate.Record) gossipstate.Clock {
	clock, tied := k.winner.Entry.Clock, k.tied
	if held.Entry != nil && held.Entry.Clock >= clock {
		clock, tied = held.Entry.Clock, true
	}
	if tied && clock < math.MaxUint64 {
		return clock + 1
	}
	return clock
}

// Readable reports whether e is a value that has not expired at now, in unix ms.
func Readable(e *wire.Entry, now uint64) bool {
	return e != nil && !e.Tombstone && (e.Expires == 0 || e.Expires > now)
}

// backupRewrite returns the mutation that writes the value of e with the given clock.
func backupRewrite(e *wire.Entry, clock gossipstate.Clock) gossipstate.Mutation {
	return gossipstate.Mutation{
		Key: e.Key, Value: e.Value, ContentType: e.ContentType, Written: e.Written, Expires: e.Expires, Clock: clock,
	}
}

// sameValue reports whether a and b are both values that a reader cannot tell apart. Either may be nil.
func sameValue(a, b *wire.Entry) bool {
	return a != nil && b != nil && !a.Tombstone && !b.Tombstone &&
		bytes.Equal(a.Value, b.Value) && a.ContentType == b.ContentType && a.Expires == b.Expires
}
