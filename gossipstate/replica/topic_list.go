// This file holds the list of the topics that a replica is on, which any goroutine may read.

package replica

import (
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// topicList is an immutable list of topics.
type topicList struct {
	names   []string                // "members" is first
	handles map[string]*topicHandle // by name; nil for a topic that was left
}

// topicHandle is what all Readers of a topic share, from its join until it is left.
type topicHandle struct {
	writes *ownWrites
	left   chan struct{} // closed when the replica has left the topic
}

// newTopicList returns a list of "members" and topics. It reuses the handles in old.
func newTopicList(topics []string, old map[string]*topicHandle) *topicList {
	l := &topicList{names: slices.Concat([]string{wire.Members}, topics), handles: map[string]*topicHandle{}}
	for name := range old {
		l.handles[name] = nil
	}
	for _, name := range l.names {
		if l.handles[name] = old[name]; old[name] == nil {
			l.handles[name] = &topicHandle{writes: newOwnWrites(), left: make(chan struct{})}
		}
	}
	return l
}

// Topics returns the topics that the replica is on, without "members". The first is the default topic. Topics does not wait for Run.
func (r *Replica) Topics() []string { return slices.Clone(r.topicNames()[1:]) }

// topicNames returns "members" and then Topics. The caller must not modify the slice.
func (r *Replica) topicNames() []string { return r.joined.Load().names }

// hasTopic reports whether the replica is on a topic.
func (r *Replica) hasTopic(name string) bool { return r.joined.Load().handles[name] != nil }

// hasLeft reports whether the replica was on a topic, and no longer is.
func (r *Replica) hasLeft(name string) bool {
	handle, known := r.joined.Load().handles[name]
	return known && handle == nil
}

// checkJoined returns an *UnknownTopicError if the replica has left the topic since t was made.
func (t *Reader) checkJoined() error {
	select {
	case <-t.handle.left:
		return &UnknownTopicError{t.name}
	default:
		return nil
	}
}

// checkJoined returns an *UnknownTopicError if the replica is leaving the topic or has left it.
func (tt *topicState) checkJoined() error {
	if tt.Phase != holder.TopicJoined {
		return &UnknownTopicError{tt.Name}
	}
	return nil
}
