package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// sessionBytes is what one side sends in one session, as a rule: then others get their turn, and the rest comes with the
	// next one. A guess: 13 s at 10 Mbit/s, of the two minutes that a session may take.
	sessionBytes = 16 << 20
	// limitedBytes is sessionBytes on a limited connection: relays close those after 128 KiB each way, as a rule.
	limitedBytes = 96 << 10
	limitedFrame = 24 << 10 // largest update there but for single entries: so that little is lost with a frame that breaks off
)

// budgetOf is how many bytes a session on conn may send.
func (t *loop) budgetOf(conn network.Conn) int {
	if conn.Stat().Limited {
		return limitedBytes
	}
	return t.sessionBytes
}

// frame is how large an update of this session may be.
func (s *session) frame() int {
	const room = 1 << 10 // for what surrounds an update in its frame
	if s.budget <= limitedBytes {
		return limitedFrame
	}
	return wire.MaxFrame - room
}

// mayGive says whether an update of n bytes is within the budget. One is always: else a large one never came.
func (s *session) mayGive(n int) bool { return s.given == 0 || s.framer.sent+n <= s.budget }

// staged is how far an update of owner in parts has come, for p to go on with.
func (tt *topicState) staged(owner gossipstate.ID, p peer.ID) *wire.Cursor {
	from, err := OwnerOf(p)
	if err != nil {
		return nil
	}
	return tt.state.Staged(owner, from)
}

// wantOf is what to ask p for, to have what it has newer of owner.
func (tt *topicState) wantOf(owner gossipstate.ID, p peer.ID) wire.Want {
	want := wire.Want{Owner: owner, Staged: tt.staged(owner, p)}
	if d, _, held := tt.state.Digest(owner); held {
		want.Generation, want.Version = d.Generation, d.Version
	}
	return want
}

// namedWants are what to ask p for by name, sorted by owner; named says that they have all that missing gives.
func (t *loop) namedWants(tt *topicState, p peer.ID) (wants []wire.Want, named bool) {
	for _, owner := range tt.state.StagedOwners() {
		if want := tt.wantOf(owner, p); want.Staged != nil && !t.memory.rejected.has(tt.name, owner) {
			wants = append(wants, want)
		}
	}
	owners, named := t.absentMembers(tt, t.links[p], time.Now())
	for _, owner := range owners {
		wants = append(wants, tt.wantOf(owner, p))
	}
	slices.SortFunc(wants, func(a, b wire.Want) int { return a.Owner.Compare(b.Owner) })
	return slices.CompactFunc(wants, func(a, b wire.Want) bool { return a.Owner == b.Owner }), named
}

// checkWants refuses wants that are not sorted by owner, or name one twice: each costs its answer.
func checkWants(wants []wire.Want) error {
	if len(wants) > wire.MaxOwners {
		return fmt.Errorf("%w: over %d wants", wire.ErrTooLarge, wire.MaxOwners)
	}
	for i := 1; i < len(wants); i++ {
		if wants[i-1].Owner.Compare(wants[i].Owner) >= 0 {
			return fmt.Errorf("%w: wants out of order", wire.ErrMalformed)
		}
	}
	return nil
}

func (s *session) sendWants(topic string, wants []wire.Want) error {
	for wants := range slices.Chunk(wants, wire.MaxFrameItems) {
		if err := s.send(&wire.SyncFrame{Wants: &wire.SyncWants{Topic: topic, Wants: wants}}); err != nil {
			return err
		}
	}
	return nil
}

// pull asks for the owners in wants, at most wire.MaxFrameItems.
func (s *session) pull(ctx context.Context, topic string, wants []wire.Want) error {
	if err := s.sendWants(topic, wants); err != nil {
		return err
	}
	return s.takeUpdates(ctx, topic, answers(wants))
}

// inTurn orders wants: what their sender has begun to get, then old friends, then those of whom it lacks most versions.
func (tt *topicState) prioritize(wants []wire.Want, established func(gossipstate.ID) bool) {
	type rank struct {
		begun, elder int
		lag          uint64
	}
	ranks := map[gossipstate.ID]rank{}
	for _, w := range wants {
		d, _, _ := tt.state.Digest(w.Owner)
		r := rank{lag: uint64(d.Version - min(w.Version, d.Version))}
		if w.Version > d.Version { // of an earlier generation
			r.lag = uint64(d.Version)
		}
		if w.Staged != nil {
			r.begun = 1
		}
		if established(w.Owner) {
			r.elder = 1
		}
		ranks[w.Owner] = r
	}
	slices.SortStableFunc(wants, func(a, b wire.Want) int {
		x, y := ranks[b.Owner], ranks[a.Owner]
		return cmp.Or(cmp.Compare(x.begun, y.begun), cmp.Compare(x.elder, y.elder), cmp.Compare(x.lag, y.lag))
	})
}

// sendUpdates answers wants, a few at a time so that a large topic is never in memory twice, and then says done. It stops when the
// budget is used up, and says that too. With once it leaves out what another sync with the peer sends at this time.
func (s *session) sendUpdates(ctx context.Context, topic string, wants []wire.Want, once bool) error {
	if err := s.do(ctx, func(t *loop) { t.topics[topic].prioritize(wants, t.established) }); err != nil {
		return err
	}
	cut := false
	for len(wants) > 0 && !cut {
		var updates []wire.SyncUpdate
		if err := s.do(ctx, func(t *loop) { updates, wants = s.answersTo(t, topic, wants, once) }); err != nil {
			return err
		}
		for i := range updates {
			b := wire.MarshalSyncFrame(&wire.SyncFrame{Update: &updates[i]})
			if cut = !s.mayGive(len(b)); cut {
				break
			}
			s.given++
			if err := s.framer.write(b); err != nil {
				return err
			}
		}
	}
	s.cut = s.cut || cut
	return s.send(&wire.SyncFrame{Done: true, More: cut})
}

// answersTo are the updates for the first of wants, about as much as is received at one time, and the wants that are left. A table
// that is busy need not be asked for each owner.
func (s *session) answersTo(t *loop, topic string, wants []wire.Want, once bool) (updates []wire.SyncUpdate, left []wire.Want) {
	state := t.topics[topic].state
	bytes := 0
	for len(wants) > 0 && len(updates) < inboxUpdates && bytes < inboxBytes {
		want := wants[0]
		wants = wants[1:]
		if t.withholds(t.topics[topic], want, s.peer) {
			continue
		}
		if want.Owner == t.r.self && !t.me.Published && !s.lists {
			continue // it signs that again in a moment, without what others may have replaced since they forgot it
		}
		d, signed, held := state.Digest(want.Owner)
		if l := t.links[s.peer]; once && held && l != nil && !l.ShouldSend(topic, &d) {
			continue
		}
		parts, beat := state.Updates(want, s.frame()), t.newestBeat(topic, want.Owner)
		if held && len(parts) == 0 && want.Beat > 0 && beat != nil && beat.Index >= want.Beat {
			parts = []wire.Update{{Signed: signed, Digest: d, Previous: d.Version}}
		}
		for _, u := range parts {
			updates = append(updates, wire.SyncUpdate{Topic: topic, Update: u, Age: t.age(want.Owner), Beat: beat})
			bytes += sizeOf(u.Entries)
		}
	}
	return updates, wants
}

const (
	// inboxUpdates is how many updates of one session are checked together: with 64, a signature costs half of what it costs
	// alone (wire's BenchmarkVerifyBatch), and more gain little.
	inboxUpdates = 64
	// inboxBytes is of the entries of these updates: a moment's work for the table, which takes them at one time.
	inboxBytes = 128 << 10
)

// inbox holds the updates that arrived together, to check their signatures together: on a slow stream each is taken by itself.
// All are of one topic and one peer, who answers for a wrong one.
type inbox struct {
	updates []wire.Update
	arrived []arrival
	bytes   int
}

func sizeOf(entries []wire.Entry) (bytes int) {
	for i := range entries {
		bytes += entries[i].Size()
	}
	return bytes
}

func (b *inbox) add(u *wire.SyncUpdate, a arrival) {
	b.updates, b.arrived = append(b.updates, u.Update), append(b.arrived, a)
	b.bytes += sizeOf(u.Update.Entries)
}

func (b *inbox) full() bool { return len(b.updates) >= inboxUpdates || b.bytes >= inboxBytes }

// expected is what the other side may send until it is done. What may not come is a fault: it would be checked and dropped, at this
// side's cost.
type expected struct {
	update func(gossipstate.ID) bool   // of an owner
	wants  func(*wire.SyncWants) error // nil: none
}

// answers are updates of the owners in wants, which must be sorted by owner.
func answers(wants []wire.Want) expected {
	return expected{update: func(owner gossipstate.ID) bool {
		_, asked := slices.BinarySearchFunc(wants, owner, func(w wire.Want, id gossipstate.ID) int { return w.Owner.Compare(id) })
		return asked
	}}
}

func anyUpdate(gossipstate.ID) bool { return true }

// takeUpdates applies updates until the other side is done, and what has come when the stream breaks.
func (s *session) takeUpdates(ctx context.Context, topic string, e expected) error {
	var b inbox
	err := s.collect(ctx, topic, &b, e)
	return errors.Join(err, s.empty(ctx, topic, &b))
}

// collect reads frames until the other side is done.
func (s *session) collect(ctx context.Context, topic string, b *inbox, e expected) error {
	for {
		f, err := s.receive()
		if err != nil {
			return err
		}
		switch {
		case f.Done:
			s.cut = s.cut || f.More
			return nil
		case f.Update != nil && f.Update.Topic == topic && e.update(f.Update.Update.Digest.Owner):
			b.add(f.Update, arrival{from: s.peer, path: "sync", lists: s.lists, age: f.Update.Age, beat: f.Update.Beat})
			if s.framer.waiting() && !b.full() {
				continue
			}
			if err := s.empty(ctx, topic, b); err != nil {
				return err
			}
		case f.Wants != nil && f.Wants.Topic == topic && e.wants != nil:
			if err := e.wants(f.Wants); err != nil {
				return err
			}
		default:
			return fmt.Errorf("%w: frame out of turn", wire.ErrMalformed)
		}
	}
}

// empty verifies the updates in b and applies them in their order, up to the first that is wrong. Only what its sender could
// have checked is an error, and too much that is of no use.
func (s *session) empty(ctx context.Context, topic string, b *inbox) error {
	if len(b.updates) == 0 {
		return nil
	}
	verified, faults := wire.VerifyBatch(wire.Domain{Network: s.r.cfg.Network, Topic: topic}, b.updates)
	var fault error
	err := s.do(ctx, func(t *loop) {
		for i := range verified {
			if fault = faults[i]; fault != nil {
				return
			}
			now := time.Now()
			outcome, _, err := t.receive(t.topics[topic], &verified[i], b.arrived[i], now)
			vain := err != nil || outcome != gossipstate.Applied && outcome != gossipstate.Staged
			if vain && !t.r.established.has(s.peer) && !t.admission.AllowUseless(now) {
				fault = fmt.Errorf("%w: over %d updates a second for nothing", wire.ErrTooLarge, policy.UselessRate)
				return
			}
			switch {
			case err != nil: // of this replica, or nobody's: counted
			case outcome == gossipstate.Applied:
				s.repaired++
			case outcome == gossipstate.Staged:
				s.staged++
			case !t.owners().isMember(b.updates[i].Digest.Owner):
				s.wasted += sizeOf(b.updates[i].Entries)
			}
		}
	})
	*b = inbox{}
	return errors.Join(err, fault)
}

// A node that starts would get everything from several neighbours at once. So what one was asked for is asked of no other for
// policy.SyncAlone, but only in the first policy.StartupPeriod: later a peer that offers much and sends nothing could keep others from helping.

// claim is a session that has asked for an owner's copy, or under the zero ID for all.
type claim struct {
	by      *session
	offered wire.Item
	until   time.Time // then others may be asked, too
}

func (c *claim) holds(s *session, now time.Time) bool {
	return c.by != nil && c.by.peer != s.peer && now.Before(c.until)
}

// claim leaves out of wants what another peer was asked for and is as new there as this one has offered. The rest is s's until release.
func (tt *topicState) claim(s *session, wants []wire.Want, offered []wire.Item, now time.Time) []wire.Want {
	if all := tt.claims[gossipstate.ID{}]; all.holds(s, now) {
		return nil
	}
	return slices.DeleteFunc(wants, func(w wire.Want) bool {
		i, _ := slices.BinarySearchFunc(offered, w.Owner, func(it wire.Item, owner wire.ID) int { return it.Owner.Compare(owner) })
		if c := tt.claims[w.Owner]; c.holds(s, now) && c.offered == offered[i] {
			return true
		}
		tt.claims[w.Owner] = claim{s, offered[i], now.Add(policy.SyncAlone)}
		return false
	})
}

// claimAll is for a session that gets whatever its peer has newer.
func (tt *topicState) claimAll(s *session, now time.Time) {
	tt.claims[gossipstate.ID{}] = claim{by: s, until: now.Add(policy.SyncAlone)}
}

// release ends the claims of s.
func (s *session) release(ctx context.Context, topic string) {
	s.r.do(context.WithoutCancel(ctx), func(t *loop) {
		maps.DeleteFunc(t.topics[topic].claims, func(_ gossipstate.ID, c claim) bool { return c.by == s })
	})
}
