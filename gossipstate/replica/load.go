package replica

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// load fills the table with what is on disk and takes this process's generation. Copies that do not verify are left out and
// said.
func (t *loop) load() error {
	if t.r.cfg.Store == nil {
		t.me.Generation = gossipstate.Generation(uint64(time.Now().Unix())<<16 | uint64(rand.Uint32N(1<<16)))
		return nil
	}
	var err error
	if t.me.Generation, err = t.r.cfg.Store.NextGeneration(time.Now(), uint16(rand.Uint32N(1<<16))); err != nil {
		return fmt.Errorf("taking a generation: %w", err)
	}
	if err := t.loadNotes(); err != nil {
		return err
	}
	for _, name := range t.r.topics {
		tt := t.topics[name]
		if err := t.r.cfg.Store.Load(name, func(c store.Copy) error { return t.restore(tt, &c) }); err != nil {
			return fmt.Errorf("loading topic %q: %w", name, err)
		}
	}
	return nil
}

// loadNotes restores who is in quarantine and the proofs of equivocation. Damaged notes are said and left out.
func (t *loop) loadNotes() error {
	for _, topic := range append([]string{""}, t.r.topics...) {
		notes, damaged, err := t.r.cfg.Store.Notes(topic)
		if err != nil {
			return fmt.Errorf("loading notes: %w", err)
		}
		slices.SortStableFunc(notes, func(a, b store.Note) int { // as they were put there
			if a.Forgotten == nil || b.Forgotten == nil {
				return 0
			}
			return a.Forgotten.Since.Compare(b.Forgotten.Since)
		})
		for i := range notes {
			n := &notes[i]
			if f := n.Forgotten; f != nil {
				t.quarantine.Add(gossipstate.Forgotten{
					Owner: n.Owner, Generation: f.Generation, Version: f.Version, Beat: f.Beat, Since: f.Since,
				})
			} else if err := t.restoreEvidence(t.topics[topic], n); err != nil {
				damaged = append(damaged, &store.RecordError{Topic: topic, Owner: n.Owner, Err: err})
			}
		}
		for _, d := range damaged {
			t.r.log.Warn("a stored note is damaged and left out", "error", d)
			t.r.counters.one(CountDropped, "stored_damaged")
			t.disk.note(store.Note{Owner: d.Owner, Topic: topic, Drop: true})
		}
	}
	return nil
}

// restore verifies one stored copy as if a peer had sent it, and takes it in, or lays it aside when its owner was silent for
// long.
func (t *loop) restore(tt *topicState, c *store.Copy) error {
	now := time.Now()
	err := errors.Join(damage(c)...)
	if err == nil {
		err = t.takeStored(tt, c, now)
	}
	if err != nil {
		t.r.log.Warn("a stored copy is damaged and left out; it will be fetched again",
			"topic", tt.name, "owner", c.Owner, "error", err)
		t.r.counters.one(CountDropped, "stored_damaged")
		t.disk.dirty(tt.name, c.Owner).all() // what is on disk is not what later changes are against
		if c.Owner == t.r.self {
			t.keepRemains(tt, c)
		}
	}
	return nil
}

func damage(c *store.Copy) []error {
	var errs []error
	for _, d := range c.Damaged {
		errs = append(errs, d)
	}
	return errs
}

func (t *loop) takeStored(tt *topicState, c *store.Copy, now time.Time) error {
	digest, err := wire.UnmarshalDigest(c.Signed.Digest)
	if err != nil {
		return err
	}
	entries := c.Entries
	slices.SortFunc(entries, func(a, b wire.Entry) int { return a.Compare(&b) })
	v, err := wire.Verify(tt.domain, wire.Update{Signed: c.Signed, Digest: digest, Entries: entries})
	if err != nil {
		return err
	}
	if digest.Owner != c.Owner {
		return fmt.Errorf("%w: copy of %s", wire.ErrMalformed, digest.Owner)
	}
	if c.Owner == t.r.self {
		if c.LastLife.After(t.me.lastLife) {
			t.me.lastLife = c.LastLife
		}
	} else if put, err := t.layAside(tt, c, v, now); put || err != nil {
		return err
	}
	if _, err := tt.state.Apply(&v, t.r.self, now); err != nil {
		return err
	}
	if tt.name != wire.Members {
		return nil
	}
	heard := c.LastLife
	if heard.IsZero() {
		heard = now.Add(-t.assumedAge())
	}
	t.disk.stamps[c.Owner] = c.LastLife
	transitions, err := t.live.Digest(digest, liveness.Arrival{Heard: heard, Way: onDisk}, now)
	t.live.Recall(c.Owner, c.Known)
	t.noteHolder(c.Owner)
	t.transitions(transitions)
	return err
}

// layAside keeps a stored copy out of sight when its owner was silent for long. An owner's copies stay together: what members
// holds of it decides.
func (t *loop) layAside(tt *topicState, c *store.Copy, v wire.Verified, now time.Time) (put bool, err error) {
	until, sleeps := t.sleepsUntil(c.LastLife, now)
	if tt.name == wire.Members {
		if t.quarantine.Refuses(&v.Update().Digest) {
			return false, errors.New("its owner is in quarantine")
		}
	} else {
		_, _, held := t.members().state.Digest(c.Owner)
		sleeps = !held
	}
	if sleeps {
		t.r.counters.one(CountForget, "dormant")
		t.sleepers.add(dormant{tt.name, v, c.Known}, until)
	}
	return sleeps, nil
}

// One damaged record spoils the signature over a whole copy, and so what is stored of this node's own on that topic. A peer that has
// the copy gives it back whole, after the first publication too, until something is signed in its place. What is sound of it
// waits for that: its remains are signed anew before the first write, or when no peer has the copy.

// reviveSyncs is after how many syncs' time from the first whole one no peer is expected to have the copy any more. A guess.
const reviveSyncs = 6

// keepRemains remembers what is sound of a damaged copy of this node's own. One of another network is none.
func (t *loop) keepRemains(tt *topicState, c *store.Copy) {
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
func (t *loop) revive(tt *topicState, now time.Time) error {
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
func (t *loop) reviveUnclaimed(now time.Time) {
	if len(t.disk.remains) == 0 || !t.me.Published || t.caughtUp.IsZero() || t.disk.fault != nil ||
		now.Sub(t.caughtUp) < reviveSyncs*t.r.cfg.AntiEntropy {
		return
	}
	for _, name := range t.r.topics {
		_ = t.revive(t.topics[name], now) // a fault of the disk is said, and this is tried again
	}
}
