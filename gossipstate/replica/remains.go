package replica

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// One damaged record spoils the signature over a whole copy, and so what is stored of this node's own on that topic. A peer that has
// the copy gives it back whole, after the first publication too, until something is signed in its place. What is sound of it
// waits for that: its remains are signed anew before the first write, or when no peer has the copy.

// reviveSyncs is after how many syncs' time from the first whole one no peer is expected to have the copy any more. A guess.
const reviveSyncs = 6

// keepRemains remembers what is sound of a damaged copy of this node's own. One of another network is none.
func (t *table) keepRemains(tt *topicTable, c *store.Copy) {
	if len(c.Signed.Digest) > 0 {
		d, err := wire.UnmarshalDigest(c.Signed.Digest)
		if err != nil || wire.VerifyDigest(tt.domain, &d, c.Signed) != nil {
			return
		}
	}
	partial := tt.name == wire.Members && !listSound(c)
	sound := slices.DeleteFunc(c.Entries, func(e wire.Entry) bool {
		return !e.Tombstone && (strings.HasPrefix(e.Key, gossipstate.WorkPrefix) || // without its end a job would begin anew
			partial && strings.HasPrefix(e.Key, gossipstate.AccessPrefix)) // without a rule its grants would allow more
	})
	if len(sound) > 0 {
		t.disk.remains[tt.name] = sound
	}
}

// listSound says whether no record of the access list can be among those that a copy on members lacks.
func listSound(c *store.Copy) bool {
	others := []string{"", keyName, keyAgent, keyTags, keyAddrs, keyFull, liveness.SuspectsKey} // the damage may be in the key itself
	return len(c.Damaged) > 0 && !slices.ContainsFunc(c.Damaged, func(d *store.RecordError) bool {
		return !slices.Contains(others, d.Key)
	})
}

// revive signs the remains on a topic anew, with the clocks that they had. When a peer has given back a copy, which may be older,
// only those that are newer than it; nothing else may be signed on top of it before. All get one version: when there are too many
// tombstones, these are forgotten together.
func (t *table) revive(tt *topicTable, now time.Time) error {
	entries := t.disk.remains[tt.name]
	if entries == nil {
		return nil
	}
	given, _, held := tt.state.Digest(t.r.self)
	var mutations []gossipstate.Mutation
	for i := range entries {
		e := &entries[i]
		if e.Version <= given.Version {
			continue
		}
		if t.me.returned && gossipstate.Shared(tt.name, e.Key) { // as renew does: others wrote without knowing the clocks of this node
			if !e.Tombstone {
				t.me.withdrew++
			}
			continue
		}
		mutations = append(mutations, gossipstate.Mutation{
			Key: e.Key, Value: e.Value, Delete: e.Tombstone, ContentType: e.ContentType, Written: e.Written, Expires: e.Expires,
			Clock: e.Clock, Ext: e.Ext,
		})
	}
	if held && len(mutations) == 0 {
		delete(t.disk.remains, tt.name)
		return nil
	}
	result, err := t.commit(tt, mutations, now)
	if errors.As(err, new(*gossipstate.QuotaError)) { // together with what was deleted since the older copy
		t.r.log.Warn("no room for what is newer than the copy that a peer gave back", "topic", tt.name, "error", err)
		delete(t.disk.remains, tt.name)
		return nil
	}
	if err != nil {
		return err
	}
	delete(t.disk.remains, tt.name)
	t.withdrawBeaten(tt, &result, now)
	return nil
}

// reviveUnclaimed revives what no peer has given back in the first syncs.
func (t *table) reviveUnclaimed(now time.Time) {
	if len(t.disk.remains) == 0 || !t.me.published || t.caughtUp.IsZero() || t.disk.fault != nil ||
		now.Sub(t.caughtUp) < reviveSyncs*t.r.cfg.AntiEntropy {
		return
	}
	for _, name := range t.r.topics {
		_ = t.revive(t.topics[name], now) // a fault of the disk is said, and this is tried again
	}
}
