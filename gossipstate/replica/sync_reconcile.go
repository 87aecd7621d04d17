// This file holds the part of a sync that finds out which owners' copies differ, and the queries for digests.

package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// syncAll reconciles every common topic. The members topic goes first, because other topics accept only owners that it holds. syncAll
// ends early when either side's byte budget is used up.
func (s *session) syncAll(ctx context.Context) error {
	for _, name := range s.r.topicNames() {
		equal, err := s.agrees(ctx, name)
		if err != nil {
			return err
		}
		if equal {
			continue
		}
		named, err := s.askByName(ctx, name)
		if err != nil || s.truncated {
			return err
		}
		if err := s.exchange(ctx, name, named); err != nil || s.truncated {
			return err
		}
		if err := s.do(ctx, func(t *loop) { t.topicSynced(name, s.owner()) }); err != nil {
			return err
		}
	}
	return s.do(ctx, func(t *loop) { t.contact.synced(t, s, time.Now()) })
}

// agrees reports whether both sides hold the same state of a topic, or the peer has not joined it.
func (s *session) agrees(ctx context.Context, topic string) (equal bool, err error) {
	_, _, both := s.owners(topic)
	if !both {
		return true, nil
	}
	fault := s.do(ctx, func(t *loop) {
		var k *reconcile.Sketch
		if k, err = s.sketch(t, topic); err != nil {
			return
		}
		for _, theirs := range s.theirs {
			if theirs.Topic == topic {
				equal = theirs.Owners == uint64(k.Len()) && theirs.Fingerprint == k.Fingerprint()
				break
			}
		}
		if equal {
			t.topicSynced(topic, s.owner())
		}
	})
	return equal, errors.Join(fault, err)
}

// askByName requests the rest of partially received updates, because only this node knows how much has arrived. named reports whether it
// also requested all owners of which this node holds nothing.
func (s *session) askByName(ctx context.Context, topic string) (named bool, err error) {
	var wants []wire.Want
	if err := s.do(ctx, func(t *loop) { wants, named = t.namedWants(t.topics[topic], s.peer) }); err != nil || len(wants) == 0 {
		return named, err
	}
	return named, s.pull(ctx, topic, wants)
}

// exchange is the initiator's side of the reconciliation of one topic. If named is set, it does not request owners of which this node
// holds nothing.
func (s *session) exchange(ctx context.Context, topic string, named bool) error {
	capacity, full := 0, false
	var refused []wire.Item
	if err := s.do(ctx, func(t *loop) {
		capacity, full = t.capacity(t.topics[topic], time.Now()), len(t.memory.rejected) > 0
		refused = t.pulls.Refused(topic, s.owner())
	}); err != nil {
		return err
	}
	// Sending all items makes the peer return everything that this node lacks, which is acceptable only if the peer holds few owners.
	_, theirs, _ := s.owners(topic)
	selective := named || full || len(refused) > 0 || theirs > uint64(max(capacity, policy.ArrivalBurst))
	onlyOurs, onlyTheirs, found, err := s.findDifference(ctx, topic, selective)
	if err != nil {
		return err
	}
	list := wire.SyncItems{Topic: topic, Partial: found}
	var fault error
	if err := s.do(ctx, func(t *loop) {
		if !found {
			list.Items = t.topics[topic].state.Items()
			t.topics[topic].claimAll(s, time.Now())
			return
		}
		var k *reconcile.Sketch
		if k, fault = s.sketch(t, topic); fault == nil {
			list.Items = slices.DeleteFunc(k.Items(onlyOurs), func(it wire.Item) bool { return t.memory.rejected.has(topic, it.Owner) })
			onlyTheirs = t.memory.rejected.filterHashes(topic, k, onlyTheirs)
			list.Items, onlyTheirs = withoutRefused(refused, k, list.Items, onlyTheirs)
		}
	}); err != nil || fault != nil {
		return errors.Join(err, fault)
	}
	if !found {
		defer s.release(ctx, topic)
	}
	if named {
		capacity = 0
	}
	if capacity > 0 {
		capacity += len(onlyOurs) // that many of the peer's items may only replace older ones
	}
	lacking := sample(onlyTheirs, capacity)
	if found && len(list.Items)+len(lacking) == 0 {
		return nil // the difference has gone, or this node cannot use it
	}
	// The peer sends its newer version of a listed item without being given the hash.
	list.Hashes = reconcile.EncodeHashes(lacking)
	if err := s.sendItems(list); err != nil {
		return err
	}
	var wants []wire.Want
	if err := s.receiveUpdates(ctx, topic, expected{update: anyUpdate, wants: func(w *wire.SyncWants) error {
		if wants = append(wants, w.Wants...); len(w.Wants) == 0 {
			return fmt.Errorf("%w: no wants", wire.ErrMalformed)
		}
		return checkWants(wants)
	}}); err != nil {
		return err
	}
	return s.sendUpdates(ctx, topic, wants, true)
}

// findDifference returns the hashes of the items that only one side has. Unless must is set, it gives up and returns found == false when
// sending all items is cheaper.
func (s *session) findDifference(ctx context.Context, topic string, must bool) (onlyOurs, onlyTheirs []uint64, found bool, err error) {
	ours, theirs, _ := s.owners(topic)
	d := reconcile.NewDecoder(ours, theirs)
	var view *reconcile.View
	if err := s.sketched(ctx, topic, func(k *reconcile.Sketch) error {
		view = k.View(ours, theirs)
		return nil
	}); err != nil {
		return nil, nil, false, err
	}
	for !d.Done() {
		step := d.Next()
		if step.Ask == reconcile.SendItems && !must {
			return nil, nil, false, nil
		}
		var cells []reconcile.Cell
		if step.Ask == reconcile.AskCells { // otherwise ask for all hashes
			err := s.sketched(ctx, topic, func(*reconcile.Sketch) (err error) {
				cells, err = view.Cells(step.Cells)
				return err
			})
			if errors.Is(err, reconcile.ErrChanged) {
				step.Cells = 0 // ask for the current list of hashes instead
			} else if err != nil {
				return nil, nil, false, err
			}
		}
		if err := s.send(&wire.SyncFrame{Ask: &wire.SyncAsk{Topic: topic, Cells: uint32(step.Cells)}}); err != nil {
			return nil, nil, false, err
		}
		f, err := s.receive()
		if err != nil {
			return nil, nil, false, err
		}
		switch {
		case f.Hashes != nil: // also in place of cells, if the peer's set has changed too much
			onlyOurs, onlyTheirs, err = s.differ(ctx, topic, f.Hashes)
			return onlyOurs, onlyTheirs, true, err
		case f.Cells == nil || step.Cells == 0:
			return nil, nil, false, fmt.Errorf("%w: unexpected frame", wire.ErrMalformed)
		}
		other, err := reconcile.DecodeCells(f.Cells.Cells)
		if err != nil {
			return nil, nil, false, err
		}
		if err := d.Add(cells, other); err != nil {
			return nil, nil, false, err
		}
	}
	return d.Ours(), d.Theirs(), true, nil
}

// sketched runs f in the loop with the sketch of a topic.
func (s *session) sketched(ctx context.Context, topic string, f func(*reconcile.Sketch) error) error {
	var fault error
	err := s.do(ctx, func(t *loop) {
		var k *reconcile.Sketch
		if k, fault = s.sketch(t, topic); fault == nil {
			fault = f(k)
		}
	})
	return errors.Join(err, fault)
}

// differ compares the peer's list of hashes with this node's.
func (s *session) differ(ctx context.Context, topic string, list *wire.SyncHashes) (onlyOurs, onlyTheirs []uint64, err error) {
	theirs, err := reconcile.DecodeHashes(list.Hashes)
	if err != nil {
		return nil, nil, err
	}
	err = s.sketched(ctx, topic, func(k *reconcile.Sketch) error {
		onlyOurs, onlyTheirs = k.Diff(theirs)
		return nil
	})
	return onlyOurs, onlyTheirs, err
}

// answerAsk sends the next cells, or all hashes, of a topic that both hellos named. It also sends hashes if the set has changed too much
// since the first cells. A list of hashes counts as a request, because no View limits those.
func (s *session) answerAsk(ctx context.Context, ask *wire.SyncAsk) error {
	ours, theirs, both := s.owners(ask.Topic)
	if !both {
		return fmt.Errorf("%w: request for a topic that the hellos did not name", wire.ErrMalformed)
	}
	var answer wire.SyncFrame
	if err := s.sketched(ctx, ask.Topic, func(k *reconcile.Sketch) error {
		if ask.Cells > 0 {
			if s.views[ask.Topic] == nil {
				s.views[ask.Topic] = k.View(ours, theirs)
			}
			cells, err := s.views[ask.Topic].Cells(int(ask.Cells))
			if !errors.Is(err, reconcile.ErrChanged) {
				answer.Cells = &wire.SyncCells{Cells: reconcile.EncodeCells(cells)}
				return err
			}
		}
		s.requests++
		answer.Hashes = &wire.SyncHashes{Hashes: reconcile.EncodeHashes(k.Hashes())}
		return nil
	}); err != nil {
		return err
	}
	return s.send(&answer)
}

// answerItems is the responder's side of the reconciliation of one topic, after the difference has been found.
func (s *session) answerItems(ctx context.Context, f wire.SyncFrame) error {
	topic := f.Items.Topic
	theirs, hashes, err := s.receiveItems(f, topic)
	if err != nil {
		return err
	}
	var diff reconcile.Difference
	var fault error
	if err := s.do(ctx, func(t *loop) {
		tt := t.topics[topic]
		if !f.Items.Partial {
			diff = reconcile.Compare(tt.state.Items(), theirs)
		} else if k, err := s.sketch(t, topic); err != nil {
			fault = err
		} else {
			diff = k.Compare(theirs, hashes)
		}
		diff.Ask = wantsWithoutRefused(t.pulls.Refused(topic, s.owner()), diff.Ask, theirs)
		t.memory.retryChanged(tt.name, theirs, time.Now())
		diff.Ask = policy.WithinCapacity(topic, t.memory.rejected.filterWants(topic, diff.Ask), t.capacity(tt, time.Now()), t.members().state)
		if now := time.Now(); now.Sub(t.began) <= policy.StartupPeriod {
			diff.Ask = tt.claim(s, diff.Ask, theirs, now)
		}
		for i := range diff.Ask {
			diff.Ask[i].Staged = tt.staged(diff.Ask[i].Owner, s.peer)
		}
	}); err != nil || fault != nil {
		return errors.Join(err, fault)
	}
	if len(diff.Ask) > 0 {
		defer s.release(ctx, topic)
	}
	if err := s.sendWants(topic, diff.Ask); err != nil {
		return err
	}
	if err := s.sendUpdates(ctx, topic, diff.Send, true); err != nil {
		return err
	}
	return s.receiveUpdates(ctx, topic, answers(diff.Ask))
}

// sendItems sends a list in as many frames as it needs. The hashes go in the last frame, which holds no items if there are many hashes.
func (s *session) sendItems(list wire.SyncItems) error {
	const together = wire.MaxFrameItems / 2 * wire.HashBytes // more would not fit beside a full frame of items
	items, hashes := list.Items, list.Hashes
	for {
		n := min(len(items), wire.MaxFrameItems)
		f := list
		f.Items, items = items[:n], items[n:]
		f.More = len(items) > 0 || n > 0 && len(hashes) > together
		if f.Hashes = nil; !f.More {
			f.Hashes = hashes
		}
		if err := s.send(&wire.SyncFrame{Items: &f}); err != nil || !f.More {
			return err
		}
	}
}

// receiveItems reads the list of items that begins with f. The list must be sorted by owner, without duplicates. Only a partial list has
// hashes.
func (s *session) receiveItems(f wire.SyncFrame, topic string) (items []wire.Item, hashes []uint64, err error) {
	partial := f.Items != nil && f.Items.Partial
	for {
		if f.Items == nil || f.Items.Topic != topic || f.Items.Partial != partial {
			return nil, nil, fmt.Errorf("%w: unexpected frame", wire.ErrMalformed)
		}
		if len(f.Items.Items) == 0 && f.Items.More {
			return nil, nil, fmt.Errorf("%w: empty item frame that is not the last", wire.ErrMalformed)
		}
		for _, it := range f.Items.Items {
			if len(items) > 0 && items[len(items)-1].Owner.Compare(it.Owner) >= 0 {
				return nil, nil, fmt.Errorf("%w: items out of order", wire.ErrMalformed)
			}
			items = append(items, it)
		}
		if len(items) > wire.MaxOwners {
			return nil, nil, fmt.Errorf("%w: over %d items", wire.ErrTooLarge, wire.MaxOwners)
		}
		if !f.Items.More {
			hashes, err = reconcile.DecodeHashes(f.Items.Hashes)
			return items, hashes, err
		}
		if f, err = s.receive(); err != nil {
			return nil, nil, err
		}
	}
}

// digests sends a digest query, and returns the items of the answer.
func (s *session) digests(q digestQuery) ([]wire.Item, error) {
	if err := s.send(q.frame()); err != nil {
		return nil, err
	}
	f, err := s.receive()
	if err != nil {
		return nil, err
	}
	items, _, err := s.receiveItems(f, q.topic)
	return items, err
}

// hasOwn returns an error unless the peer holds this process's state at version v or later.
func (s *session) hasOwn(topic string, v gossipstate.Version) error {
	items, err := s.digests(digestQuery{topic: topic, owner: s.r.self})
	if err == nil && !s.r.includesOwn(items, v) {
		err = fmt.Errorf("peer %s has not received the write", s.peer)
	}
	return err
}

// answerDigests sends the items of the requested owners in the requested order, or all items if no owner is named.
func (s *session) answerDigests(ctx context.Context, wants *wire.SyncWants) error {
	if len(wants.Wants) == 1 && wants.Topic != wire.Members {
		return s.answerConfirmation(ctx, wants.Topic, wants.Wants[0])
	}
	list := wire.SyncItems{Topic: wants.Topic}
	var phase topicPhase
	if err := s.do(ctx, func(t *loop) {
		phase = t.topics[wants.Topic].phase
		state := t.topics[wants.Topic].state
		if len(wants.Wants) == 0 {
			list.Items = state.Items()
		}
		for _, w := range wants.Wants {
			if item, held := state.Item(w.Owner); held {
				list.Items = append(list.Items, item)
			}
		}
	}); err != nil {
		return err
	}
	if phase != topicJoined {
		return errTopicLeft
	}
	if s.handover {
		if err := s.r.flushStore(ctx); err != nil {
			return err
		}
	}
	return s.sendItems(list)
}
