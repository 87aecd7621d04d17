// This file holds Restoration, which brings the access list and the keys of a backup into a network of other machines.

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
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Restoration restores the result of Backup. It treats keys like an Adoption, but takes the write rules from the backup's own
// authorities, and omits the keys of layers, which describe processes that have ended.
//
// Add every snapshot in order, which changes nothing. Then call Begin, Access, and Keys for each topic. Each step can be repeated. A
// Restoration is not safe for concurrent use.
type Restoration struct {
	r       *Replica
	backup  *backup
	own     *Snapshot      // of this node on members, if the backup is of the same network
	foreign bool           // the backup is of another network
	skipped map[string]int // owned keys of other nodes, by topic
	saved   map[string]SavedTopic
}

// Restore begins the Restoration of a backup that was made in the named network, by a node configured with the given authorities.
func (r *Replica) Restore(network string, authorities []peer.ID, o AdoptOptions) (*Restoration, error) {
	var roots []gossipstate.ID
	for _, p := range authorities {
		root, err := OwnerOf(p)
		if err != nil {
			return nil, err
		}
		roots = append(roots, root)
	}
	b := backupOf(r.self, network, roots, o)
	return &Restoration{
		r: r, backup: b, foreign: network != r.cfg.Network, skipped: map[string]int{}, saved: map[string]SavedTopic{},
	}, nil
}

// Add reads one snapshot, of any topic. Error: ErrBackupTooLarge.
func (rs *Restoration) Add(s *Snapshot) error {
	if err := rs.backup.add(s); err != nil {
		return err
	}
	if rs.Ignores(s) {
		return nil
	}
	if s.Digest().Owner != rs.r.self {
		owned, _ := ownedKeys(s, rs.backup.Prefix)
		rs.skipped[s.topic] += owned
	} else if s.topic == wire.Members && !rs.foreign {
		rs.own = s
	}
	if rs.backup.Bytes > rs.r.cfg.MaxMemory {
		return ErrBackupTooLarge
	}
	return nil
}

// AddTopic takes the dropped clocks of a topic, so that the keys which were deleted long before the backup do not repeat their
// versions. Without it, only the backup's tombstones count.
func (rs *Restoration) AddTopic(t SavedTopic) { rs.saved[t.Name] = t }

// Ignores reports whether the saved network ignored the keys of s, because its owner was a read-only member. The snapshots
// on "members" must have been added.
func (rs *Restoration) Ignores(s *Snapshot) bool {
	return s.topic != wire.Members && rs.backup.saved.ReadOnly(s.Digest().Owner)
}

// ErrListLost means that this node is an authority that waits for its lost access list, and that a Restoration did not supply it.
var ErrListLost = errors.New("this authority has lost its access list, and cannot write until it has it back")

// Begin waits until this node can write. An authority that has lost its access list first takes its own from the backup.
func (rs *Restoration) Begin(ctx context.Context) error {
	select {
	case <-rs.r.awaitingList:
	case <-rs.r.ready:
	case <-rs.r.idle:
	case <-ctx.Done():
	}
	held := false
	if err := rs.r.do(ctx, func(t *loop) { held = t.view.IsMember(rs.r.self) }); err != nil {
		return err
	}
	switch {
	case held:
		return rs.r.awaitReady(ctx)
	case rs.own == nil || rs.backup.DryRun:
		return ErrListLost
	}
	_, err := rs.r.Import(false).Add(ctx, rs.own)
	return err
}

// Access adds the backup's rules to the access list, except those that the network has changed or removed since. If any
// is to be added, this node must be an authority. Errors: those of EditAccess.
func (rs *Restoration) Access(ctx context.Context) (added, kept int, err error) {
	if !rs.r.gate.Private() {
		return 0, 0, ErrOpenNetwork
	}
	stopped := rs.r.do(ctx, func(t *loop) {
		list := t.view.Access()
		var edit []gossipstate.Mutation
		edit, kept = rs.backup.Rules(t.view.Members().State, list, rs.backup.saved)
		added = len(list.With(edit).Rules()) - len(list.Rules())
		switch authority := list.Authority(rs.r.self); {
		case !authority && len(edit) > 0:
			err = ErrNoAuthority
		case authority && !rs.backup.DryRun:
			event := gossipstate.AccessEvent{Action: "restore", Detail: fmt.Sprintf("rules added: %d", added)}
			err = t.commitAccess(t.view.Access(), edit, []gossipstate.AccessEvent{event}, actorOf(ctx))
		}
	})
	return added, kept, errors.Join(stopped, err)
}

// RestoredKeys is the outcome of restoring one topic. Unchanged includes the keys whose value another running member holds, and
// Skipped counts only those under "~/".
type RestoredKeys struct {
	Adopted
	Forbidden int      // not written, because of a write rule
	Allowed   []string // the prefixes of the write rules to which this node, an authority, has added itself; sorted
}

// Keys writes the backup's keys on one topic as this node's own, in one commit. Except in a dry run, this node must have joined the
// topic. Errors: *UnknownTopicError and those of Topic.Write.
func (rs *Restoration) Keys(ctx context.Context, topic string) (keys RestoredKeys, err error) {
	stopped := rs.r.do(ctx, func(t *loop) {
		now := time.Now()
		if keys, err = rs.write(t, topic, actorOf(ctx), now); err != nil || rs.backup.DryRun {
			return
		}
		target := rs.backup.target(t, topic, now)
		rs.backup.RaiseDroppedClocks(target)
		target.State.RaiseDroppedClock(rs.saved[topic].DroppedClock)
		target.State.RaiseDroppedOwnedClock(rs.saved[topic].DroppedOwnedClock)
	})
	if err = errors.Join(stopped, err); err != nil || rs.backup.DryRun {
		return keys, err
	}
	return keys, rs.r.flushStore(ctx) // for the dropped clocks
}

func (rs *Restoration) write(t *loop, topic, actor string, now time.Time) (RestoredKeys, error) {
	tt := t.topics[topic]
	if !rs.r.hasTopic(topic) && !rs.backup.DryRun {
		return RestoredKeys{}, &UnknownTopicError{topic}
	}
	out, mutations := rs.plan(t, rs.backup.target(t, topic, now))
	if len(mutations) == 0 || !rs.r.hasTopic(topic) {
		return out, nil
	}
	if _, err := t.holder.FitQuota(tt.Topic, mutations, now); err != nil || rs.backup.DryRun {
		return out, err
	}
	var grants []gossipstate.Mutation
	for _, m := range mutations {
		if !t.forbids(topic, m.Key) {
			continue
		}
		for _, prefix := range t.view.Access().On(topic).Writers().Forbidding(rs.r.self, m.Key) {
			if !slices.Contains(out.Allowed, prefix) {
				out.Allowed = append(out.Allowed, prefix)
				grants = append(grants, t.view.Access().AllowWrite(rs.r.self, prefix)...)
			}
		}
	}
	if slices.Sort(out.Allowed); len(grants) > 0 {
		if err := t.commitAccess(t.view.Access(), grants, t.view.Access().Events(grants), actor); err != nil {
			return out, err
		}
	}
	w := &ownWrite{mutations: mutations}
	t.commitGroup(tt, []*ownWrite{w})
	return out, w.err
}

// plan returns the mutations that restore a topic.
func (rs *Restoration) plan(t *loop, target lifetime.BackupTarget) (out RestoredKeys, edit []gossipstate.Mutation) {
	out.Skipped = rs.skipped[target.Topic]
	for step := range rs.backup.Plan(target) {
		key := step.Saved.Entry.Key
		switch forbidden := t.forbids(target.Topic, key); {
		case strings.HasPrefix(key, gossipstate.LayerPrefix):
		case !step.Writes():
			out.count(target, step)
		case step.Outcome == lifetime.BackupCopy && t.view.Live.Status(step.Held.Owner) == liveness.Alive:
			out.Unchanged++
		case forbidden && !t.view.Access().Authority(rs.r.self):
			out.Forbidden++
		default:
			out.count(target, step)
			edit = append(edit, step.Mutation)
		}
	}
	return out, edit
}

// Outdated returns the owners whose saved state on topic the network has never lost. Whatever it lacks of that state
// was removed on purpose.
func (rs *Restoration) Outdated(ctx context.Context, topic string) (owners map[gossipstate.ID]bool, err error) {
	err = rs.r.do(ctx, func(t *loop) { owners = rs.backup.Outdated(rs.backup.target(t, topic, time.Now())) })
	return owners, err
}
