// This file gives access to the history that a node keeps on its disk.

package node

import (
	"context"
	"iter"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/history"
)

// HistoryEntry is an entry of History: either Change or Gap is set.
type HistoryEntry = history.Entry

// HistoryPosition orders the entries of a topic's history. The zero value precedes all.
type HistoryPosition = history.Position

// KeyHistory is the known versions of one key, with the names of their writers and the gaps between them.
type KeyHistory = history.Versions

// History yields the recorded changes of the keys under prefix, and all gaps of the topic's history, oldest first. It begins after
// the given position. The topic "" is the first configured one.
//
// An error ends the sequence: an *Error with the code history-off, a *replica.UnknownTopicError, replica.ErrStopped or that of ctx.
func (n *Node) History(ctx context.Context, topic, prefix string, after HistoryPosition) iter.Seq2[HistoryEntry, error] {
	return func(yield func(HistoryEntry, error) bool) {
		t, err := n.Topic(topic)
		if err != nil {
			yield(HistoryEntry{}, err)
			return
		}
		for e, err := range n.history.Entries(ctx, t.Name(), prefix, after) {
			if !yield(e, n.callerError(public(err))) {
				return
			}
		}
	}
}

// KeyHistory is like replica.Reader.History, and adds the latest 64 versions from the disk. If version is not 0, it adds only that
// one, however old it is. It also works while StateConfig.HistorySize is 0.
func (n *Node) KeyHistory(ctx context.Context, topic, key string, owner peer.ID, version gossipstate.Clock) (KeyHistory, error) {
	t, err := n.Topic(topic)
	if err != nil {
		return KeyHistory{}, err
	}
	return n.history.Versions(ctx, t, key, owner, version)
}

// Revert is the result of PlanRevert.
type Revert struct {
	// Txn restores the keys. Its conditions make it fail with a *replica.ConflictError if one of them has changed again.
	Txn replica.Txn
	// Changes is the number of changes that it undoes.
	Changes int
	// Skipped holds the changed keys that it leaves alone: those of other nodes under "~/", and those whose old value has expired.
	Skipped []string
}

// PlanRevert returns the write that undoes all changes under prefix that took effect on this node at or after the time to. It writes
// nothing; pass the result's Txn to replica.Topic.Transact.
//
// The errors are those of History, and an *Error with the code history-gap if the history does not show the state at that time,
// CodeValueTooLarge for more than 50,000 keys, CodeValidation for a time in the future, or CodeReservedKey.
func (n *Node) PlanRevert(ctx context.Context, topic, prefix string, to time.Time) (Revert, error) {
	t, err := n.Topic(topic)
	if err != nil {
		return Revert{}, err
	}
	r, err := n.history.PlanRevert(ctx, t.Name(), prefix, to)
	return Revert(r), n.callerError(public(err))
}
