// This file lets pushes pass through a node while it waits for its disk.
//
// A commit is in the middle of an input, so no copy may change. But passing a message on changes only the tree, and needs no
// more checks than a message that leaves a gap, which is forwarded too. The message is then applied after that input.

package holder

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// maxPostponed bounds the bytes of the updates that wait for a commit. One frame may exceed it. Guess: 4,000 small messages.
const maxPostponed = 4 << 20

// postponed holds what has arrived during commits.
type postponed struct {
	storing bool                  // the driver is in AwaitDisk
	inputs  []func(now time.Time) // in the order of arrival
	bytes   int                   // since inputs was last empty, so that applying them ends
	newest  *wire.Verified        // the update of the last input
}

func (p *postponed) add(v *wire.Verified, input func(now time.Time)) {
	const overhead = 1 << 10 // of a decoded digest and its signatures
	p.inputs, p.newest = append(p.inputs, input), v
	p.bytes += overhead + v.Update().EntryBytes()
}

func (h *Holder) awaitDisk(write func() error) error {
	h.postponed.storing = true
	defer func() { h.postponed.storing = false }()
	return h.driver.AwaitDisk(write)
}

// CanPostpone reports whether the driver may pass on another frame of a push stream during AwaitDisk.
func (v *View) CanPostpone() bool { return v.postponed.bytes < maxPostponed }

// ApplyPostponed applies the pushes that have arrived during AwaitDisk. A driver that has passed any must call it when the input
// that has caused the commit returns.
func (h *Holder) ApplyPostponed() {
	for p := &h.postponed; len(p.inputs) > 0; {
		input := p.inputs[0]
		p.inputs = p.inputs[1:]
		input(h.env.Now()) // it may commit, and so add more
	}
	h.postponed = postponed{}
}

// mayPassDuringCommit reports whether the pushed update u can be handled during AwaitDisk, without a change of any copy.
func (h *Holder) mayPassDuringCommit(tt *Topic, u *wire.Update) bool {
	if seen, pushed := tt.Tree.Seen(&u.Digest); seen && !pushed { // it has arrived as a rumor, whose fate is not recorded
		return false
	}
	held, _, _ := tt.State.Digest(u.Digest.Owner)
	return h.isRoutine(tt, u, &held)
}

// isRoutine reports whether u is a newer version of a copy that this node has admitted, and no rule keeps it from being forwarded.
func (h *Holder) isRoutine(tt *Topic, u *wire.Update, held *wire.Digest) bool {
	switch d := &u.Digest; {
	case d.Owner == h.Self, !h.IsMember(d.Owner):
		return false
	case held.Generation != d.Generation, d.Version <= held.Version:
		return false
	case lifetime.AccessRefusal(h.access.list, tt.Name, d.Owner, d.Generation) != "":
		return false
	}
	return !h.Flagged(u.Digest.Owner) && !tt.State.Offends(u)
}

// applyLater applies the update of a forwarded message after the commit. A message that has overtaken another is passed twice: when it
// arrives, which starts a pull if the gap remains, and when its predecessor has come.
func (h *Holder) applyLater(tt *Topic, v *wire.Verified, from wire.ID) {
	if h.postponed.newest == v {
		return
	}
	h.postponed.add(v, func(now time.Time) {
		d := &v.Update().Digest
		if held, _, _ := tt.State.Digest(d.Owner); !isStale(d, &held) {
			h.applyMessage(tt, v, &held, from, now)
		}
	})
}
