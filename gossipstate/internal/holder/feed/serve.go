package feed

import (
	"errors"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/public"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file decides what a member tells a reader. Nothing that a reader sends changes the member.

// maxFeedEntries bounds the memory of one answer, whose values are not copied. Guess.
const maxFeedEntries = 4096

var errNotForReaders = errors.New("a reader may not make this request")

// Member gives Answer read access to the node that serves a reader.
type Member struct {
	// State returns what a reader gets under a topic's name, or nil if the topic is not served.
	State func(topic string) *gossipstate.State
	// Summary and Report return what the hello and a review say about a served topic.
	Summary func(topic string) wire.SyncSummary
	Report  func(topic string) []*wire.SyncFrame
	// Time is as in wire.SyncHello.
	Time uint64
}

// Answer returns the frames that answer one request of a reader.
func (m Member) Answer(f *wire.SyncFrame) ([]*wire.SyncFrame, error) {
	switch {
	case f.Hello != nil:
		return []*wire.SyncFrame{{Hello: m.hello(f.Hello)}}, nil
	case f.Review != nil && m.State(f.Review.Topic) != nil: // the reader's own report is not even parsed
		return m.Report(f.Review.Topic), nil
	case f.Wants == nil:
		return nil, errNotForReaders
	}
	switch state := m.State(f.Wants.Topic); {
	case state == nil:
		return nil, errNotForReaders
	case f.Wants.Digests:
		return policy.ItemFrames(wire.SyncItems{Topic: f.Wants.Topic, Items: state.Items()}), nil
	default:
		return updatesForReader(state, f.Wants), nil
	}
}

func (m Member) hello(theirs *wire.SyncHello) *wire.SyncHello {
	hello := &wire.SyncHello{Paced: theirs.Paced, Time: m.Time}
	for _, asked := range theirs.Topics {
		if state := m.State(asked.Topic); state != nil {
			sum := m.Summary(asked.Topic)
			sum.Topic, sum.Owners = asked.Topic, uint64(len(state.Items()))
			hello.Topics = append(hello.Topics, sum)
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
			if public.Discloses(u) { // public.ExcludedKey does not see the keys of read-only members
				break
			}
			entries += len(u.Entries)
			u.Entries = slices.Clone(u.Entries) // releases the other parts
			frames = append(frames, &wire.SyncFrame{Update: &wire.SyncUpdate{Topic: request.Topic, Update: u}})
		}
	}
	return append(frames, &wire.SyncFrame{Done: true})
}
