package replica

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file is the peer's side of recovery. A replica that holds writes which their owner has lost refuses the owner's newer
// digests, and pulls from the owner itself: the want names what it holds, so the owner fetches that and merges it. recovery.go is
// the owner's side.

// handBack follows the refusal of d, which lacks writes that this replica holds.
func (t *table) handBack(tt *topicTable, d *gossipstate.Digest, now time.Time) {
	t.r.counters.one(CountDropped, "diverged")
	owner := PeerOf(d.Owner)
	p := t.addPull(tt, d.Owner, owner, now)
	if p == nil {
		return
	}
	if p.refused.Generation < d.Generation { // a new process of the owner
		t.r.log.Debug("a member has lost writes that this node holds; handing them back", "peer", owner, "topic", tt.name)
		p.due, p.pause, p.tries = now, pullPauseMin/2, 0
	}
	p.refused, p.mismatches = d.Item(), 0
}

// dialTarget is the peer ID of owner, with its signed addresses ready for a dial.
func (t *table) dialTarget(owner gossipstate.ID) peer.ID {
	p := PeerOf(owner)
	t.r.host.Peerstore().AddAddrs(p, t.r.dialable(p, t.addrsOf(owner)), peerstore.TempAddrTTL)
	return p
}

// refusedItems are the digests on topic that this replica has refused. Other peers would send them again in every sync, so it does
// not ask for them. It does ask their owner, which learns by that what it has lost.
func (t *table) refusedItems(topic string, asked peer.ID) []wire.Item {
	var items []wire.Item
	for key, p := range t.pulls {
		if key.topic == topic && p.refused.Generation != 0 && PeerOf(key.owner) != asked {
			items = append(items, p.refused)
		}
	}
	return items
}

// withoutRefused takes the owners of which the other side holds a refused digest out of a difference.
func withoutRefused(refused []wire.Item, k *reconcile.Sketch, onlyOurs []wire.Item, onlyTheirs []uint64) ([]wire.Item, []uint64) {
	for i := range refused {
		if at := slices.Index(onlyTheirs, k.Hash(&refused[i])); at >= 0 {
			onlyTheirs = slices.Delete(onlyTheirs, at, at+1)
			onlyOurs = slices.DeleteFunc(onlyOurs, func(it wire.Item) bool { return it.Owner == refused[i].Owner })
		}
	}
	return onlyOurs, onlyTheirs
}

// wantsWithoutRefused takes out of wants those that the other side, which holds offered, would answer with a refused digest.
func wantsWithoutRefused(refused []wire.Item, wants []wire.Want, offered []wire.Item) []wire.Want {
	for _, it := range refused {
		if slices.Contains(offered, it) {
			wants = slices.DeleteFunc(wants, func(w wire.Want) bool { return w.Owner == it.Owner })
		}
	}
	return wants
}
