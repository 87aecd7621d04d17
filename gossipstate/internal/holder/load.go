// This file loads the store at the start.

package holder

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// load takes this process's generation and loads all stored copies. Copies that fail verification are logged and skipped.
func (h *Holder) load() error {
	wall := h.env.Wall(h.env.Now())
	low := lowGenerationBits(wall, h.rng)
	if h.cfg.Store == nil {
		h.Me.Generation = gossipstate.Generation(uint64(wall.Unix())<<16 | uint64(low))
		return nil
	}
	var err error
	if h.Me.Generation, err = h.cfg.Store.NextGeneration(wall, low); err != nil {
		return fmt.Errorf("taking a generation: %w", err)
	}
	if clockIsBehind := int64(h.Me.Generation>>16) > wall.Unix(); clockIsBehind {
		// Two starts from one snapshot must not take equal or adjacent generations, which look like a duplicate identity.
		if err := h.raiseGeneration(h.Me.Generation + gossipstate.Generation(low)); err != nil {
			return err
		}
	}
	h.loadLead()
	if err := h.LoadNotes(append([]string{""}, h.names...)...); err != nil {
		return err
	}
	defer h.Disk.KeepDeaths(h.Life.IsDormant)
	for _, name := range h.names {
		tt := h.topics[name]
		if err := h.cfg.Store.Load(name, func(c store.Copy) error { h.Restore(tt, &c); return nil }); err != nil {
			return fmt.Errorf("loading topic %q: %w", name, err)
		}
	}
	return nil
}

// lowGenerationBits returns what follows the seconds in a new generation. Ten bits hold the fraction of the second, which
// orders two starts even if the store was lost between them. The other six are random, for clocks that stand still.
func lowGenerationBits(wall time.Time, rng *rand.Rand) uint16 {
	fraction := int64(wall.Nanosecond()) << 10 / int64(time.Second)
	return uint16(fraction<<6 | rng.Int64N(1<<6))
}

// LoadRecords loads the records of a topic whose copies have been restored.
func (h *Holder) LoadRecords(tt *Topic) error {
	tt.formerWork = h.loadFormerWork(tt.Name)
	for _, item := range tt.State.Items() {
		tt.items.Put(item)
	}
	if err := errors.Join(h.Life.Load(tt.Name, h.Disk.Record, h.env.Now()), h.loadExclusion(tt)); err != nil {
		return fmt.Errorf("loading the records of topic %q: %w", tt.Name, err)
	}
	if h.storedLead > 0 && tt.Name != wire.Members {
		h.Life.CountDownStored(tt.Name, h.storedLead)
	}
	return nil
}

// LoadNotes loads the proofs of equivocation on topics, and for "" the quarantine. Damaged notes are logged and dropped.
func (h *Holder) LoadNotes(topics ...string) error {
	for _, topic := range topics {
		notes, damaged, err := h.cfg.Store.Notes(topic)
		if err != nil {
			return fmt.Errorf("loading notes: %w", err)
		}
		slices.SortStableFunc(notes, func(a, b store.Note) int { // in the order of their entry into quarantine
			if a.Forgotten == nil || b.Forgotten == nil {
				return 0
			}
			return a.Forgotten.Since.Compare(b.Forgotten.Since)
		})
		for i := range notes {
			n := &notes[i]
			if f := n.Forgotten; f != nil {
				h.Life.Quarantine().Add(gossipstate.Forgotten{
					Owner: n.Owner, Generation: f.Generation, Version: f.Version, Beat: f.Beat, Since: f.Since,
				})
			} else if err := h.topics[topic].restoreEvidence(n); err != nil {
				damaged = append(damaged, &store.RecordError{Topic: topic, Owner: n.Owner, Err: err})
			}
		}
		for _, d := range damaged {
			h.driver.Log(Warn, "dropping a damaged record of the store", "error", d)
			h.count(countDropped, "stored_damaged")
			h.Disk.Note(store.Note{Owner: d.Owner, Topic: topic, Drop: true})
		}
	}
	return nil
}

// Restore verifies one stored copy like an update from a peer. It applies the copy, or keeps it dormant if its owner has been
// silent for long.
func (h *Holder) Restore(tt *Topic, c *store.Copy) {
	now := h.env.Now()
	err := errors.Join(damage(c)...)
	if err == nil {
		err = h.takeStored(tt, c, now)
	}
	if err != nil {
		h.driver.Log(Warn, "a stored copy is damaged; it will be fetched again",
			"topic", tt.Name, "owner", c.Owner, "error", err)
		h.count(countDropped, "stored_damaged")
		h.Disk.Rewrite(tt.Name, c.Owner) // later changes do not build on the stored copy
		h.Life.Damaged(tt.Name)
		if c.Owner == h.Self {
			tt.salvaged = salvage(tt.Domain, c)
		}
	}
}

func damage(c *store.Copy) []error {
	var errs []error
	for _, d := range c.Damaged {
		errs = append(errs, d)
	}
	return errs
}

func (h *Holder) takeStored(tt *Topic, c *store.Copy, now time.Time) error {
	digest, err := wire.UnmarshalDigest(c.Signed.Digest)
	if err != nil {
		return err
	}
	entries := c.Entries
	slices.SortFunc(entries, func(a, b wire.Entry) int { return a.Compare(&b) })
	v, err := wire.Verify(tt.Domain, wire.Update{Signed: c.Signed, Digest: digest, Entries: entries})
	if err != nil {
		return err
	}
	if digest.Owner != c.Owner {
		return fmt.Errorf("%w: copy of %s", wire.ErrMalformed, digest.Owner)
	}
	quarantined := tt.Name == wire.Members && h.Life.Quarantine().Refuses(&digest)
	if c.Owner == h.Self {
		if c.LastLife.After(h.Me.lastLife) {
			h.Me.lastLife = c.LastLife
		}
	} else if quarantined && h.cfg.KeepsKeys {
		// A crash has interrupted the batch that forgets the owner, and that has the successors of its keys.
		h.Life.Quarantine().Lift(c.Owner)
		h.Disk.Note(store.Note{Owner: c.Owner, Drop: true})
	} else if quarantined {
		return errors.New("its owner is in quarantine")
	} else if h.Life.SetAside(lifetime.Dormant{Topic: tt.Name, Copy: v, Known: c.Known}, c.LastLife, now) {
		h.count(countForget, "dormant")
		return nil
	}
	if _, err := h.applyToState(tt, &v, h.Self, now); err != nil {
		return err
	}
	if c.Owner == h.Self {
		h.rollback.loaded(tt.Name, digest)
	}
	if tt.Name != wire.Members {
		return nil
	}
	heard := c.LastLife
	if heard.IsZero() || heard.After(now) && c.Owner != h.Self {
		heard = now.Add(-h.AssumedAge())
	}
	h.Disk.Loaded(c.Owner, c.LastLife)
	transitions, err := h.Live.Digest(digest, liveness.Arrival{Heard: heard, Way: onDisk, Death: h.Disk.TakeDeath(c.Owner)}, now)
	h.Live.Recall(c.Owner, c.Known)
	h.noteHolder(c.Owner)
	h.Transitions(transitions)
	return err
}

// wake applies the dormant copies of an owner whose latest proof of life has the given age.
func (h *Holder) wake(owner gossipstate.ID, age time.Duration, now time.Time) {
	for _, c := range h.Life.TakeDormant(owner) {
		tt := h.topics[c.Topic]
		if c.Topic != wire.Members && !h.IsMember(owner) {
			h.Disk.Rewrite(c.Topic, owner) // its copy on members could not be applied
			continue
		}
		result, err := h.applyToState(tt, &c.Copy, h.Self, now)
		if err != nil {
			h.count(countDropped, storedFaultLabel(err))
			h.driver.Log(Warn, "cannot apply a stored copy; it will be fetched again", "topic", tt.Name, "owner", owner, "error", err)
		}
		if err != nil || result.Outcome != gossipstate.Applied { // without an error, a newer copy is already there
			h.Disk.Rewrite(c.Topic, owner) // later changes are not relative to the copy on disk
			continue
		}
		h.count(countForget, "woken")
		tt.refreshItem(owner)
		if c.Topic == wire.Members {
			h.membersChanged(&c.Copy.Update().Digest, Arrival{Age: age}, now)
			h.Live.Recall(owner, c.Known)
		}
		h.notify(tt, result.Events, CauseSync)
		h.Life.Applied(tt.Name, owner, &result, lifetime.Arrival{Import: true}, now)
	}
}

// storedFaultLabel returns the label of countDropped for a stored copy that does not fit, or does not match its root.
func storedFaultLabel(err error) string {
	if errors.Is(err, gossipstate.ErrLimit) {
		return "replica_full"
	}
	return "stored_damaged"
}
