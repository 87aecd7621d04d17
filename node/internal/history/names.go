package history

// This file finds the names of writers.

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// namesValid is how long a member that has restarted under another name may be recorded with its old one. Guess.
const namesValid = 5 * time.Second

// names caches the names of the members. It is safe for concurrent use.
type names struct {
	members func(context.Context) ([]replica.Member, error)
	access  func() *gossipstate.Access
	cached  atomic.Pointer[nameList]
}

type nameList struct {
	byID map[peer.ID]string
	read time.Time
}

// of returns the name of each writer, or "" if it is not known.
func (n *names) of(ctx context.Context, writers []peer.ID) []string {
	list := n.cached.Load()
	if list == nil {
		list = &nameList{}
	}
	isUnknown := func(id peer.ID) bool { _, known := list.byID[id]; return !known }
	if len(writers) > 0 && time.Since(list.read) > namesValid || slices.ContainsFunc(writers, isUnknown) {
		list = n.refresh(ctx, list, writers)
	}
	found := make([]string, len(writers))
	for i, id := range writers {
		found[i] = list.byID[id]
	}
	return found
}

// refresh returns a list of the members, and of those writers that are no members any more.
func (n *names) refresh(ctx context.Context, old *nameList, writers []peer.ID) *nameList {
	members, err := n.members(ctx)
	if err != nil { // the node is stopping
		return old
	}
	list := &nameList{byID: map[peer.ID]string{}, read: time.Now()}
	for _, id := range writers {
		if list.byID[id] = old.byID[id]; list.byID[id] == "" {
			list.byID[id] = n.formerName(id)
		}
	}
	for _, m := range members {
		if list.byID[m.ID] = m.Name; m.NameTaken {
			list.byID[m.ID] = feature.Label(m)
		}
	}
	n.cached.Store(list)
	return list
}

func (n *names) formerName(id peer.ID) string {
	owner, err := replica.OwnerOf(id)
	if err != nil {
		return ""
	}
	former, _ := n.access().Former(owner)
	return former.Name
}
