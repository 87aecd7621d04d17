// This file decides what a member tells a reader. Nothing that a reader sends changes the Holder.

package holder

import (
	"errors"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/public"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// maxFeedEntries bounds the memory of one answer, whose values are not copied. Guess.
const maxFeedEntries = 4096

var errNotForReaders = errors.New("a reader may not make this request")

// SealAccess signs the public list again if this node is an authority, and has changed it. Call it after each input,
// so that a change and its seal leave together.
func (h *Holder) SealAccess(now time.Time) {
	a := &h.access
	for a.unsealed && h.Me.Writable() { // the commit of a seal may drop tombstones of the list
		a.unsealed = false
		needed := len(a.list.Published()) > 0 || h.Described(h.Self, public.SealKey) != nil
		if !needed || !a.list.Authority(h.Self) {
			return
		}
		seal := public.Seal(h.Members().State, h.cfg.Network, h.Self, h.env.Sign)
		if seal == nil {
			return
		}
		if err := h.Announce(public.SealKey, string(seal), now); err != nil {
			h.driver.Log(Warn, "cannot sign the access list for readers", "error", err)
		}
	}
}

// rebuildPublicLists takes the public lists from the authorities' copies on members.
func (h *Holder) rebuildPublicLists(now time.Time) {
	for _, authority := range h.access.list.Authorities() {
		if h.Described(authority, public.SealKey) != nil {
			h.restorePublicList(public.List(h.Members().State, authority), now)
		}
	}
	for _, item := range h.access.public.Items() {
		if !h.IsAuthority(item.Owner) {
			h.access.public.Drop(item.Owner)
		}
	}
}

// restorePublicList applies a snapshot. If that does not match its seal, the previous list stays.
func (h *Holder) restorePublicList(u wire.Update, now time.Time) {
	if v, err := wire.Verify(public.Domain(h.cfg.Network), u); err == nil {
		_, _ = h.access.public.Apply(&v, h.Self, now)
	}
}

// ExcludedKey returns a key that keeps this node from serving topic to readers, or "".
func (h *Holder) ExcludedKey(topic string) string {
	if !slices.Contains(h.names[1:], topic) {
		return ""
	}
	return public.ExcludedKey(h.topics[topic].State)
}

// servedState returns what a reader gets under a topic's name, or nil. For members that is the public lists.
func (h *Holder) servedState(topic string) *gossipstate.State {
	switch {
	case !h.Admitted():
		return nil
	case topic == wire.Members:
		return h.access.public
	case !h.access.list.Publishes(topic), !slices.Contains(h.names, topic), h.ExcludedKey(topic) != "":
		return nil
	}
	return h.topics[topic].State
}

// AnswerReader returns the frames that answer one request of a reader.
func (h *Holder) AnswerReader(f *wire.SyncFrame, now time.Time) ([]*wire.SyncFrame, error) {
	switch {
	case f.Hello != nil:
		return []*wire.SyncFrame{{Hello: h.helloForReader(f.Hello)}}, nil
	case f.Review != nil && h.servedState(f.Review.Topic) != nil: // the reader's own report is not even parsed
		return reportFrames(f.Review.Topic, h.Life.Answer(f.Review.Topic, wire.ID{}, &lifetime.Report{}, now)), nil
	case f.Wants == nil:
		return nil, errNotForReaders
	}
	switch state := h.servedState(f.Wants.Topic); {
	case state == nil:
		return nil, errNotForReaders
	case f.Wants.Digests:
		return ItemFrames(wire.SyncItems{Topic: f.Wants.Topic, Items: state.Items()}), nil
	default:
		return updatesForReader(state, f.Wants), nil
	}
}

func (h *Holder) helloForReader(theirs *wire.SyncHello) *wire.SyncHello {
	hello := &wire.SyncHello{Paced: theirs.Paced}
	for _, sum := range theirs.Topics {
		if state := h.servedState(sum.Topic); state != nil {
			hello.Topics = append(hello.Topics, wire.SyncSummary{
				Topic: sum.Topic, Owners: uint64(len(state.Items())), Marks: h.Life.MarksSum(sum.Topic),
				Contact: uint32(h.reportedContact(sum.Topic, wire.ID{})),
			})
		}
	}
	return hello
}

func updatesForReader(state *gossipstate.State, request *wire.SyncWants) (frames []*wire.SyncFrame) {
	entries := 0
	for _, want := range request.Wants {
		for _, u := range state.Updates(want, policy.MaxUpdate) {
			if entries >= maxFeedEntries {
				return append(frames, &wire.SyncFrame{Done: true, More: true})
			}
			if public.Discloses(u) { // ExcludedKey does not see the keys of read-only members
				break
			}
			entries += len(u.Entries)
			u.Entries = slices.Clone(u.Entries) // releases the other parts
			frames = append(frames, &wire.SyncFrame{Update: &wire.SyncUpdate{Topic: request.Topic, Update: u}})
		}
	}
	return append(frames, &wire.SyncFrame{Done: true})
}
