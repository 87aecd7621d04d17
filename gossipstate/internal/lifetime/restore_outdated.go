package lifetime

import (
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file distinguishes a network that has removed something since a backup from one that has lost it. Tombstones
// cannot show that, because they are dropped. For example:
//
//  1. Node A writes key k, and an operator makes a backup.
//  2. A deletes k, and later drops the tombstone.
//  3. The operator restores the backup. The network lacks k, just as it would after a loss.
//  4. A's current digest shows that its state was built on the saved copy. That copy is therefore outdated, and k is
//     not restored. Had A started again on an empty disk, k would be.

// Outdated returns the owners whose saved copies the network has received and never lost. A key of such a copy that
// the network lacks now was removed on purpose.
func (b *Backup) Outdated(t BackupTarget) map[gossipstate.ID]bool {
	copies, outdated := b.copies[t.Topic], b.inherited(t)
	topicSurvives := slices.ContainsFunc(copies, func(c wire.Item) bool { return backupContinued(t.State, c) })
	listSurvives, released := b.listContinued(t.Members, t.Access), t.released(topicSurvives)
	for _, c := range copies {
		switch {
		case backupContinued(t.State, c):
		case released[c.Owner] >= c.Generation:
		case listSurvives && t.removed(c, topicSurvives):
		default:
			continue
		}
		outdated[c.Owner] = true
	}
	return outdated
}

// backupContinued reports whether s holds a state of the owner that was built on its saved copy.
func backupContinued(s *gossipstate.State, saved wire.Item) bool {
	d, _, held := s.Digest(saved.Owner)
	return held && gossipstate.VersionAt(&d, saved.Generation) >= saved.Version
}

// removed reports whether an authority has had the saved copy dropped. A retirement that was forced because all holders
// of the topic were lost does not count: it was meant to keep the keys.
func (t BackupTarget) removed(saved wire.Item, topicSurvives bool) bool {
	if t.Access.Member(saved.Owner) {
		return t.Access.Forgotten(saved.Owner, saved.Generation)
	}
	forced := t.Access.Retired(saved.Owner) && t.Access.KeysDropped(saved.Owner)
	return topicSurvives || !forced
}

// released returns the latest generation of each owner that a trusted member has dropped because no key of the
// topic depended on it. A release on members says nothing about a topic whose holders were all lost.
func (t BackupTarget) released(topicSurvives bool) map[gossipstate.ID]gossipstate.Generation {
	if !t.Trusted {
		return nil
	}
	released := map[gossipstate.ID]gossipstate.Generation{}
	marks := legacyMarks(valuesOf(t.State.Scan(legacyMarkPrefix, "")))
	if joined := t.Life.topics[t.Topic]; joined != nil {
		marks = append(marks, joined.receipts.all()...)
	}
	for _, m := range marks {
		released[m.Owner] = max(released[m.Owner], m.Generation)
	}
	for _, member := range t.Members.Items() {
		list := t.Members.GetOwned(member.Owner, keeper.ReleasedKey)
		if !list.Live() || t.Access.ReadOnly(member.Owner) {
			continue
		}
		for _, n := range keeper.ParseNotices(list.Entry.Value) {
			if n.Topic == t.Topic || (n.Topic == wire.Members && topicSurvives) {
				released[n.Owner] = max(released[n.Owner], n.Generation)
			}
		}
	}
	return released
}

// inherited returns the owners whose saved values another node has taken over, as a keeper or in an earlier restore,
// provided that node has dropped tombstones since. Holding some of the values is not enough, because a restore may be
// done in parts.
func (b *Backup) inherited(t BackupTarget) map[gossipstate.ID]bool {
	owners := map[gossipstate.ID]bool{}
	for key, k := range b.keys[t.Topic] {
		held, saved := t.State.Get(key), k.winner.Entry
		if !sameValue(held.Entry, saved) || held.Entry.Written != saved.Written {
			continue
		}
		if heir, _, _ := t.State.Digest(held.Owner); held.Owner != k.winner.Owner && heir.Floor > held.Entry.Version {
			owners[k.winner.Owner] = true
		}
	}
	return owners
}

// listContinued reports whether list was built on the access list of the backup: the state of a saved authority still
// builds on its saved copy, or a successor has removed that authority.
func (b *Backup) listContinued(members *gossipstate.State, list *gossipstate.Access) bool {
	return list != nil && slices.ContainsFunc(b.authorities, func(saved wire.Item) bool {
		if list.Authority(saved.Owner) {
			return backupContinued(members, saved)
		}
		return list.Removed(saved.Owner)
	})
}

// Rules returns the mutations that add the rules of saved to list, and the number of rules that are left out because
// the network has changed or removed them.
func (b *Backup) Rules(members *gossipstate.State, list, saved *gossipstate.Access) ([]gossipstate.Mutation, int) {
	edit, kept := list.Restore(saved)
	if b.listContinued(members, list) {
		return nil, kept + len(edit)
	}
	return edit, kept
}
