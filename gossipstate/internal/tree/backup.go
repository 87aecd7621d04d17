// This file sends backup copies of messages on the links outside their trees, while that costs little.

package tree

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// backupAfter is how long backup copies wait, so that they do not compete with the tree for the CPU. A tree reaches 32
// nodes in one process in about half of it (measured).
const backupAfter = 15 * time.Millisecond

// maxBackups bounds the messages that wait for that.
const maxBackups = 64

// planBackups lets a rare message pass frozen peers without waiting for a repair. The owner's own copies leave at once,
// so its peers are one hop away on any tree.
func (t *Tree) planBackups(m *kept, now time.Time) {
	switch {
	case t.node.Busy(now):
	case m.route.own:
		t.backUp(m, now)
	case len(t.backups) < maxBackups:
		t.backups = append(t.backups, m)
	}
}

// sendBackups backs up the messages that are due.
func (t *Tree) sendBackups(now time.Time) {
	for len(t.backups) > 0 {
		m := t.backups[0]
		if due := m.at.Add(backupAfter); now.Before(due) {
			t.wakeAt(due)
			return
		}
		t.backUp(m, now)
		t.backups = slices.Delete(t.backups, 0, 1)
	}
}

// backUp sends m on the preferred links that it has not crossed. Other links, and those of relays, get an announcement.
func (t *Tree) backUp(m *kept, now time.Time) {
	m.backedUp = true
	for i, l := range t.links {
		if i < len(t.floodLinks()) && !t.node.Limited(l.peer) {
			t.send(l, m)
		} else {
			t.listRecent(l, now)
		}
	}
}

// withVia returns a copy of m that names another tree.
func withVia(m wire.PushMessage, via wire.ShortID) *wire.PushMessage {
	m.Via = via
	return &m
}
