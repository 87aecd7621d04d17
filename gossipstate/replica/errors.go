// This file holds the general errors of the package.

package replica

import (
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
)

// Sentinel errors. Errors of package gossipstate are returned unchanged.
var (
	// ErrNotFound means that the key does not exist.
	ErrNotFound = gossipstate.ErrNotFound
	// ErrReservedKey is returned for a write to the topic "members", which only the replica itself writes.
	ErrReservedKey = errors.New("topic \"members\" is reserved: write to another topic")
	// ErrStopped means that the replica is not running. Test for it with errors.Is, because a failure of Run is wrapped with it.
	ErrStopped = holder.ErrStopped
	// ErrNotStored means that the Store could not write the state. The file system's error, such as syscall.ENOSPC, is wrapped too.
	ErrNotStored = holder.ErrNotStored
	// ErrIdentityConflict means that another process signs with this node's key. This node no longer writes.
	ErrIdentityConflict = holder.ErrIdentityConflict
)

// ConflictError is returned by a conditional write when the key's clock differs from the expected one. If Have
// equals Want, the key does not hold the write that WriteOptions.IfWrite names.
type ConflictError struct {
	Key        string
	Have, Want gossipstate.Clock
}

func (e *ConflictError) Error() string {
	if e.Have == e.Want {
		return fmt.Sprintf("%q does not hold the expected write", e.Key)
	}
	return fmt.Sprintf("%q is at version %d, you asked for %d", e.Key, e.Have, e.Want)
}

// NotAllowedError is returned when the access list does not allow this node to write a key.
type NotAllowedError struct {
	Key     string
	Prefix  string    // prefix of the write rule; see also gossipstate.RuledTopic
	Writers []peer.ID // peers that the rule allows; may be empty

	ReadOnly  bool // this node is a read-only member or a reader, so no rule is the cause
	Reader    bool // it is a reader
	Published bool // the topic is published, and the key is one that readers must not see
}

func (e *NotAllowedError) Error() string {
	switch {
	case e.Published:
		return fmt.Sprintf("cannot write %.80q: a published topic takes no jobs, services, locks, rings or gauges", e.Key)
	case e.Reader:
		return fmt.Sprintf("this node may not write %.80q: it is a reader, not a member of the network", e.Key)
	case e.ReadOnly:
		return fmt.Sprintf("this node may not write %.80q: it is a read-only member", e.Key)
	}
	return fmt.Sprintf("this node may not write %.80q: the access list allows only %d other nodes to write %s",
		e.Key, len(e.Writers), RuleScope(e.Prefix))
}

// UnknownTopicError is returned for a topic that this replica has not joined.
type UnknownTopicError struct{ Topic string }

func (e *UnknownTopicError) Error() string {
	return fmt.Sprintf("this node is not on topic %q", e.Topic)
}
