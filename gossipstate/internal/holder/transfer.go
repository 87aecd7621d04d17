// This file decides which updates a sync or pull requests and sends, and takes in those that it receives.

package holder

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// wantOf returns the request to p for everything of owner that is newer than this node's copy.
func (tt *Topic) wantOf(owner gossipstate.ID, p gossipstate.ID) wire.Want {
	want := wire.Want{Owner: owner, Staged: tt.State.Staged(owner, p)}
	if d, _, held := tt.State.Digest(owner); held {
		want.Generation, want.Version = d.Generation, d.Version
	}
	if owner == p && tt.Name != wire.Members {
		held, _ := tt.State.Item(owner)
		want.Root = held.ShortRoot()
	}
	return want
}

// NamedWants returns the requests to send by owner name, sorted by owner: for partially received updates, and possibly for absent
// members. named reports whether they include the absent members.
func (s *Sync) NamedWants(topic string) (wants []wire.Want, named bool) {
	h, tt, p := s.h, s.h.topics[topic], s.peer
	s.unnamed = h.arrivingElsewhere(s, topic)
	for _, owner := range tt.State.StagedOwners() {
		if want := tt.wantOf(owner, p); want.Staged != nil && !h.Memory.Rejects(tt.Name, owner) {
			wants = append(wants, want)
		}
	}
	owners, named := h.absentMembers(tt, h.links[p], h.Capacity(tt, h.env.Now()))
	for _, owner := range owners {
		wants = append(wants, tt.wantOf(owner, p))
	}
	wants = slices.DeleteFunc(wants, func(w wire.Want) bool { return h.fetchesElsewhere(s, tt.Key(w.Owner)) })
	slices.SortFunc(wants, func(a, b wire.Want) int { return a.Owner.Compare(b.Owner) })
	return slices.CompactFunc(wants, func(a, b wire.Want) bool { return a.Owner == b.Owner }), named
}

// Prioritize sorts wants: partial transfers first, then established owners, then the owners of which the peer lacks the most versions.
// States beyond the base limits come last, because they take long.
func (s *Sync) Prioritize(topic string, wants []wire.Want) {
	tt := s.h.topics[topic]
	type rank struct {
		small, partial, established int
		lag                         uint64
	}
	ranks := map[gossipstate.ID]rank{}
	for _, w := range wants {
		d, _, _ := tt.State.Digest(w.Owner)
		r := rank{lag: uint64(d.Version - min(w.Version, d.Version))}
		if w.Version > d.Version { // the peer holds an earlier generation
			r.lag = uint64(d.Version)
		}
		if wire.BaseLimits().Allow(&d) {
			r.small = 1
		}
		if w.Staged != nil {
			r.partial = 1
		}
		if s.h.Established(w.Owner) {
			r.established = 1
		}
		ranks[w.Owner] = r
	}
	slices.SortStableFunc(wants, func(a, b wire.Want) int {
		x, y := ranks[b.Owner], ranks[a.Owner]
		return cmp.Or(cmp.Compare(x.small, y.small), cmp.Compare(x.partial, y.partial),
			cmp.Compare(x.established, y.established), cmp.Compare(x.lag, y.lag))
	})
}

const (
	// BatchUpdates is how many updates of one session are verified as a batch. In a batch of 64 a signature costs half as much as alone
	// (BenchmarkVerifyBatch in package wire), and larger batches gain little.
	BatchUpdates = 64
	// BatchBytes limits the size of a batch's entries, because a batch is applied without interruption.
	BatchBytes = 128 << 10
)

// SizeOf returns the bytes that entries count towards a quota.
func SizeOf(entries []wire.Entry) (bytes int) {
	for i := range entries {
		bytes += entries[i].Size()
	}
	return bytes
}

// Batch is a selection of updates to send. Updates builds them, which the driver should do outside the event loop.
type Batch []func() []wire.SyncUpdate

// Updates may be called once, from any goroutine.
func (b Batch) Updates() (updates []wire.SyncUpdate) {
	for _, build := range b {
		updates = append(updates, build()...)
	}
	return updates
}

// Answers returns about one batch of updates for the first wants, and the remaining wants. Batching avoids a round trip to a busy Holder
// for each owner. No update exceeds maxBytes, unless one entry does. If once is set, it skips the copies that a concurrent sync
// with the peer has sent.
func (s *Sync) Answers(topic string, wants []wire.Want, maxBytes int, once bool) (batch Batch, left []wire.Want) {
	h, state := s.h, s.h.topics[topic].State
	if h.cfg.ReadsOnly || h.Life.AwaitsExclusion(topic) {
		return nil, nil
	}
	bytes := 0
	for len(wants) > 0 && len(batch) < BatchUpdates && bytes < BatchBytes {
		want := wants[0]
		wants = wants[1:]
		if h.withholds(h.topics[topic], want, s.peer) {
			continue
		}
		if want.Owner == h.Self && !h.Me.Published && !s.Lists {
			s.noteUncompared(topic, want)
			continue // this node is about to sign its state again, without keys that others replaced after forgetting it
		}
		if want.Owner == h.Self && h.giveUp(h.topics[topic], h.env.Now()) != nil {
			continue // the failed commit has been reported, and the peer will ask again
		}
		isOnItsWay := once && s.hasSentAsMessages(h.topics[topic], want)
		if isOnItsWay && h.IsMember(s.peer) {
			continue
		}
		d, signed, held := state.Digest(want.Owner)
		if s.Poll && !policy.AnswersPoll(&d, want) {
			continue
		}
		if l := h.links[s.peer]; once && held && l != nil && !l.ShouldSend(topic, &d) {
			continue
		}
		var beat *wire.Beat
		if topic == wire.Members {
			beat = h.Engine.NewestBeat(want.Owner, h.env.Now())
		}
		upToDate := want.Generation == d.Generation && want.Version == d.Version
		hasNewerBeat := want.Beat > 0 && beat != nil && beat.Index >= want.Beat
		if !held || upToDate && !hasNewerBeat {
			continue
		}
		if want.Owner == h.Self {
			s.transfer.holds = want.Version
		}
		build, size := func() []wire.Update { return []wire.Update{{Signed: signed, Digest: d, Previous: d.Version}} }, 0
		if onlyAnnounces := upToDate || isOnItsWay; !onlyAnnounces {
			build, size = state.SelectUpdates(want, maxBytes)
		}
		age := h.Age(want.Owner)
		bytes += size
		batch = append(batch, func() (updates []wire.SyncUpdate) {
			for _, u := range build() {
				updates = append(updates, wire.SyncUpdate{Topic: topic, Update: u, Age: age, Beat: beat})
			}
			return updates
		})
	}
	return batch, wants
}

// Take applies an update of the peer. v is its verified form. An error means that a peer which is not established sends too
// many updates that change nothing.
func (s *Sync) Take(u *wire.SyncUpdate, v *wire.Verified, established bool) error {
	h, now := s.h, s.h.env.Now()
	if s.snapshots != nil {
		s.takeFeed(u.Topic, v, now)
		return nil
	}
	s.transfer.partial = wire.ID{}
	if s.announcesMessages(u) {
		s.noteOnItsWay(u.Topic, u.Update.Digest.Item())
		return nil
	}
	a := Arrival{From: s.peer, Cause: CauseSync, lists: s.Lists, Age: u.Age, beat: u.Beat}
	outcome, _, err := h.Receive(h.topics[u.Topic], v, a, now) // an error is not the sender's fault, and is already counted
	if h.cfg.ReadsOnly && h.discardDiverged(u.Topic, u.Update.Digest.Owner, err, now) {
		outcome, _, err = h.Receive(h.topics[u.Topic], v, a, now)
	}
	if errors.Is(err, gossipstate.ErrRootMismatch) || errors.Is(err, gossipstate.ErrDiverged) {
		s.noteMisfit(u.Topic)
	}
	if err == nil && !u.Update.More && (outcome == gossipstate.Gap || outcome == gossipstate.Staged) && !slices.Contains(s.unjoined, u.Topic) {
		s.unjoined = append(s.unjoined, u.Topic)
	}
	if err == nil && outcome == gossipstate.Stale {
		s.noteUnwanted(u.Topic, &u.Update.Digest)
	}
	switch {
	case err == nil && outcome == gossipstate.Applied:
		s.repaired++
	case err == nil && outcome == gossipstate.Staged:
		s.staged++
		s.transfer.partial = u.Update.Digest.Owner
	case !established && !h.Admission.AllowUseless(now):
		return fmt.Errorf("%w: more than %d useless updates per second", wire.ErrTooLarge, policy.UselessRate)
	case err == nil && !h.IsMember(u.Update.Digest.Owner):
		s.wasted += SizeOf(u.Update.Entries)
	}
	return nil
}

// A starting node would fetch everything from several neighbours at once. To avoid that, a copy requested from one peer is not requested
// from another for policy.SyncAlone. This applies only just after the start: later, a peer that offers much and sends nothing could use
// it to keep other peers from helping.

// claim records that a session has requested an owner's copy. A claim under the zero ID covers all owners.
type claim struct {
	by      *Sync
	offered wire.Item
	until   time.Time // after this, other peers may be asked too
}

func (c *claim) holds(s *Sync, now time.Time) bool {
	return c.by != nil && c.by.peer != s.peer && now.Before(c.until)
}

// claim removes from wants the copies that were requested from another peer which offered the same version. It claims the rest for s
// until release is called.
func (tt *Topic) claim(s *Sync, wants []wire.Want, offered []wire.Item, now time.Time) []wire.Want {
	if all := tt.claims[gossipstate.ID{}]; all.holds(s, now) {
		return nil
	}
	return slices.DeleteFunc(wants, func(w wire.Want) bool {
		item := offeredItem(offered, w.Owner)
		if c := tt.claims[w.Owner]; c.holds(s, now) && c.offered == item {
			return true
		}
		tt.claims[w.Owner] = claim{s, item, now.Add(policy.SyncAlone)}
		return false
	})
}

// claimAll claims all owners for a session that will receive everything in which its peer is ahead.
func (tt *Topic) claimAll(s *Sync, now time.Time) {
	tt.claims[gossipstate.ID{}] = claim{by: s, until: now.Add(policy.SyncAlone)}
}

// Release ends the claims of s on a topic.
func (s *Sync) Release(topic string) {
	maps.DeleteFunc(s.h.topics[topic].claims, func(_ gossipstate.ID, c claim) bool { return c.by == s })
}
