// This file holds Adoption, which restores the keys of an export by writing them as this node's own.

package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// ErrBackupTooLarge is returned by Adoption.Add when the keys added so far exceed Config.MaxMemory.
var ErrBackupTooLarge = errors.New("the keys of the export do not fit into this node's state memory")

// AdoptOptions are the options of an Adoption. The zero value adopts every key.
type AdoptOptions struct {
	Prefix string // only keys with this prefix
	DryRun bool   // change nothing, and report what would happen

	// Overwrite writes the backup's values also where they have been changed or removed since. It deletes no newer key,
	// and does not apply to jobs or the access list.
	Overwrite bool
}

// Adoption restores a backup by writing its keys as this node's own, so that they depend neither on their former owners nor on the
// age of the backup. It covers the shared keys of all owners, and the owned keys ("~/", "work/") that this node's identity signed.
//
// Add every snapshot of an export, in the order of Export, and then call Commit once. A missing snapshot may hold the deletion of a
// key, which would then be restored. An Adoption is not safe for concurrent use.
type Adoption struct {
	r      *Replica
	backup *backup
}

// Adopt begins an Adoption.
func (r *Replica) Adopt(o AdoptOptions) *Adoption {
	return &Adoption{r: r, backup: r.newBackup(o)}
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
	if a.backup.Bytes > a.r.cfg.MaxMemory {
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

	// Conflicts are the keys that were left alone because they were removed since the backup, or because the network
	// holds a value or a deletion that may be newer. They are sorted by topic, in the order of the configuration, and
	// then by key.
	Conflicts []AdoptConflict
}

// AdoptConflict is a key that an Adoption did not write.
type AdoptConflict struct {
	Topic, Key string
	Owner      peer.ID // owner of the entry that is kept
	Deleted    bool    // that entry is a deletion, or has expired
	Removed    bool    // the saved value was removed and left no tombstone; Owner is its owner in the backup
}

// Commit writes the keys, one commit for each topic, and returns when they are on this node's disk. It checks all topics first:
// after a *gossipstate.QuotaError or a *NotAllowedError nothing was written. Other errors are those of Topic.Write; they leave the
// earlier topics written, and a second Adoption completes the work.
func (a *Adoption) Commit(ctx context.Context) (adopted Adopted, err error) {
	if err := a.r.awaitReady(ctx); err != nil {
		return Adopted{}, err
	}
	stopped := a.r.do(ctx, func(t *loop) { adopted, err = a.commit(t, time.Now()) })
	if err = errors.Join(stopped, err); err != nil || a.backup.DryRun {
		return adopted, err
	}
	return adopted, a.r.flushStore(ctx) // for the dropped clocks
}

func (a *Adoption) commit(t *loop, now time.Time) (Adopted, error) {
	adopted := Adopted{Skipped: a.backup.Skipped}
	writes := map[string]*ownWrite{}
	for _, name := range a.r.Topics() {
		tt := t.topics[name]
		var mutations []gossipstate.Mutation
		target := a.backup.target(t, name, now)
		for step := range a.backup.Plan(target) {
			if adopted.count(target, step); step.Writes() {
				mutations = append(mutations, step.Mutation)
			}
		}
		if len(mutations) == 0 {
			continue
		}
		err := t.checkWrite(tt.Name, mutations)
		if err == nil {
			_, err = t.holder.FitQuota(tt.Topic, mutations, now)
		}
		if err != nil {
			return Adopted{}, fmt.Errorf("topic %s: %w", name, err)
		}
		writes[name] = &ownWrite{mutations: mutations}
	}
	for _, name := range a.r.Topics() {
		if w := writes[name]; w != nil && !a.backup.DryRun {
			if t.commitGroup(t.topics[name], []*ownWrite{w}); w.err != nil {
				return Adopted{}, fmt.Errorf("topic %s: %w", name, w.err)
			}
		}
		if !a.backup.DryRun {
			a.backup.RaiseDroppedClocks(a.backup.target(t, name, now))
		}
	}
	return adopted, nil
}

// count adds the decision about one key.
func (a *Adopted) count(t lifetime.BackupTarget, s lifetime.BackupStep) {
	conflict := AdoptConflict{Topic: t.Topic, Key: s.Saved.Entry.Key, Deleted: !lifetime.Readable(s.Held.Entry, t.Now)}
	switch s.Outcome {
	case lifetime.BackupWrite, lifetime.BackupCopy:
		a.Written++
	case lifetime.BackupDelete:
		a.Deleted++
	case lifetime.BackupOwned:
		a.Unchanged++
	case lifetime.BackupGone:
		a.Gone++
	case lifetime.BackupNewer:
		conflict.Owner = PeerOf(s.Held.Owner)
		a.Conflicts = append(a.Conflicts, conflict)
	case lifetime.BackupRemoved:
		conflict.Owner, conflict.Removed = PeerOf(s.Saved.Owner), true
		a.Conflicts = append(a.Conflicts, conflict)
	}
}

// backup collects the snapshots of an export or a backup.
type backup struct {
	*lifetime.Backup
	AdoptOptions

	// The saved write rules hide some entries. They apply only if they go back to one of roots.
	roots []gossipstate.ID
	lists *gossipstate.State // the copies on members that hold an access list
	saved *gossipstate.Access
}

// newBackup returns an empty backup of this node's network.
func (r *Replica) newBackup(o AdoptOptions) *backup {
	var roots []gossipstate.ID
	if r.gate.Private() {
		roots = r.gate.Authorities()
	}
	return backupOf(r.self, r.cfg.Network, roots, o)
}

func backupOf(self gossipstate.ID, network string, roots []gossipstate.ID, o AdoptOptions) *backup {
	b := &backup{Backup: lifetime.NewBackup(self, o.Prefix), AdoptOptions: o, roots: roots}
	b.lists = gossipstate.New(gossipstate.DefaultConfig(wire.Domain{Network: network, Topic: wire.Members}))
	b.saved = b.lists.Access(roots)
	return b
}

func (b *backup) add(s *Snapshot) error {
	if s.tooLarge() {
		return ErrBackupTooLarge
	}
	if s.topic != wire.Members {
		b.Add(s.topic, s.Digest(), s.entries(), b.saved)
		return nil
	}
	inList := func(e wire.Entry) bool { return strings.HasPrefix(e.Key, gossipstate.AccessPrefix) }
	if len(b.roots) == 0 || !slices.ContainsFunc(s.entries(), inList) {
		return nil
	}
	b.AddAuthority(s.Digest())
	b.Bytes -= b.lists.Footprint()
	for i := range s.parts {
		if _, err := b.lists.Apply(&s.parts[i], wire.ID{}, time.Time{}); err != nil {
			return err
		}
	}
	b.Bytes += b.lists.Footprint()
	b.saved = b.lists.Access(b.roots)
	return nil
}

// target returns this node's view of a topic, which is empty if it has not joined the topic.
func (b *backup) target(t *loop, topic string, now time.Time) lifetime.BackupTarget {
	state := gossipstate.New(gossipstate.DefaultConfig(t.r.domain(topic)))
	if t.r.hasTopic(topic) {
		state = t.topics[topic].State
	}
	return lifetime.BackupTarget{
		Life:  t.holder.Life,
		Topic: topic, State: state, Members: t.view.Members().State, Access: t.view.Access(), Trusted: t.r.trusted(),
		Now: uint64(now.UnixMilli()), Overwrite: b.Overwrite,
	}
}
