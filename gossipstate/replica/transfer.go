package replica

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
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
func (t *table) budgetOf(conn network.Conn) int {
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
func (t *table) staged(tt *topicTable, owner gossipstate.ID, p peer.ID) *wire.Cursor {
	from, err := OwnerOf(p)
	if err != nil {
		return nil
	}
	return tt.state.Staged(owner, from)
}

// wantOf is what to ask p for, to have what it has newer of owner.
func (t *table) wantOf(tt *topicTable, owner gossipstate.ID, p peer.ID) wire.Want {
	want := wire.Want{Owner: owner, Staged: t.staged(tt, owner, p)}
	if d, _, held := tt.state.Digest(owner); held {
		want.Generation, want.Version = d.Generation, d.Version
	}
	return want
}

// namedWants are what to ask p for by name, sorted by owner; named says that they have all that missing gives.
func (t *table) namedWants(tt *topicTable, p peer.ID) (wants []wire.Want, named bool) {
	wants = t.begun(tt, p)
	owners, named := t.missing(tt, t.links[p], time.Now())
	for _, owner := range owners {
		wants = append(wants, t.wantOf(tt, owner, p))
	}
	slices.SortFunc(wants, func(a, b wire.Want) int { return a.Owner.Compare(b.Owner) })
	return slices.CompactFunc(wants, func(a, b wire.Want) bool { return a.Owner == b.Owner }), named
}

// begun are the wants of the owners of whom parts have arrived that p can go on with, sorted by owner.
func (t *table) begun(tt *topicTable, p peer.ID) []wire.Want {
	var wants []wire.Want
	for _, owner := range tt.state.StagedOwners() {
		if want := t.wantOf(tt, owner, p); want.Staged != nil && !t.unfit.has(tt.name, owner) {
			wants = append(wants, want)
		}
	}
	return wants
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
func (t *table) inTurn(tt *topicTable, wants []wire.Want) {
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
		if t.elder(w.Owner) {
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
	if err := s.do(ctx, func(t *table) { t.inTurn(t.topics[topic], wants) }); err != nil {
		return err
	}
	cut := false
	for len(wants) > 0 && !cut {
		var updates []wire.SyncUpdate
		if err := s.do(ctx, func(t *table) { updates, wants = s.answersTo(t, topic, wants, once) }); err != nil {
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
func (s *session) answersTo(t *table, topic string, wants []wire.Want, once bool) (updates []wire.SyncUpdate, left []wire.Want) {
	state := t.topics[topic].state
	bytes := 0
	for len(wants) > 0 && len(updates) < inboxUpdates && bytes < inboxBytes {
		want := wants[0]
		wants = wants[1:]
		if t.withholds(t.topics[topic], want, s.peer) {
			continue
		}
		if want.Owner == t.r.self && !t.me.published && !s.lists {
			continue // it signs that again in a moment, without what others may have replaced since they forgot it
		}
		d, signed, held := state.Digest(want.Owner)
		if l := t.links[s.peer]; once && held && l != nil && !l.gives(topic, &d) {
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
