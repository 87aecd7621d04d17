// This file connects package news, which spreads the changes on members, to the state and the peers.

package holder

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/news"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/tree"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Both are guesses.
const (
	// newsNeighbours is how many peers get news first. A node with fewer neighbours that are not suspected adds other peers.
	newsNeighbours = 4
	// joiningFor is how long the changes of a new member count as part of its join. Many members may join at once.
	joiningFor = 10 * time.Second
)

func (h *Holder) newNews() *news.Spreader {
	return news.New(news.Node{
		Peers: h.newsPeers, Writable: h.env.CanPush, Lag: h.Meter.Starvation,
		Held: func(owner wire.ID) (wire.Version, bool) {
			item, held := h.Members().State.Item(owner)
			return item.Version, held
		},
		Delta: func(owner wire.ID, after wire.Version) (wire.Update, bool) {
			return tree.Delta(h.Members().State, owner, after)
		},
	})
}

func (h *Holder) newsPeers() (neighbours, others []wire.ID) {
	usable := 0
	for _, peer := range h.Peers.ForPushes(h.Self, h.proven, func(p *policy.Peer) bool { return h.env.TakesNews(p.Owner) }) {
		if h.links[peer].Stream == nil && usable >= newsNeighbours {
			others = append(others, peer)
			continue
		}
		neighbours = append(neighbours, peer)
		if status := h.Live.Status(peer); status != liveness.Suspect && !IsGone(status) {
			usable++
		}
	}
	return neighbours, others
}

// Reaches reports whether peer gets the messages of tt on a push stream, and so needs none through gossipsub.
func (v *View) Reaches(tt *Topic, peer wire.ID) bool {
	if tt.Name == wire.Members {
		return v.env.TakesNews(peer)
	}
	return tt.Tree.Reaches(peer)
}

// Pushing reports whether so many changes of tt are on their way that fingerprints are expected to differ.
func (v *View) Pushing(tt *Topic, now time.Time) bool {
	if tt.Name == wire.Members {
		return v.News.Flows(now)
	}
	return tt.Tree.Active(now)
}

// spreadNews passes on a change of another owner's copy on members. The first sync brings nothing that is new to the peers.
func (h *Holder) spreadNews(d *wire.Digest, result *gossipstate.Result, a Arrival, now time.Time) {
	isFirstSync := a.Cause == CauseSync && !h.Syncs.Succeeded() && a.From != d.Owner
	if d.Owner == h.Self || isFirstSync || !h.env.Pushes() {
		return
	}
	c := news.Change{Owner: d.Owner, After: result.Old.Version, From: a.From, FromProven: h.proven(a.From), Urgency: h.urgency(d, result, a)}
	if c.After >= d.Version { // the owner has lost its state, which an announcement of its version cannot express
		c.After, c.Urgency = 0, news.Urgent
	}
	h.News.Changed(c, now)
}

func (h *Holder) urgency(d *wire.Digest, result *gossipstate.Result, a Arrival) news.Urgency {
	accuses := func(e gossipstate.Event) bool { return e.Key == liveness.SuspectsKey }
	switch {
	case len(result.Events) > 0 && !slices.ContainsFunc(result.Events, affectsMembership):
		return news.Leisurely
	case !a.Heard, result.Old.Generation != d.Generation:
		return news.Prompt
	case d.Status == wire.Leaving, slices.ContainsFunc(result.Events, accuses):
		return news.Urgent
	case len(result.Events) == 0 && h.Live.Status(d.Owner) == liveness.Alive: // a new chain, which is sent long before the old one ends
		return news.Prompt
	case h.Live.Lived(d.Owner) < joiningFor:
		return news.Prompt
	}
	return news.Urgent
}

// pushNews sends this node's message on members.
func (h *Holder) pushNews(signed *wire.PushMessage, u *wire.Update, now time.Time) {
	h.News.Changed(news.Change{Owner: h.Self, After: u.Previous, Urgency: news.Urgent}, now)
	h.passOnMessage(signed, u, now)
}

func (h *Holder) passOnMessage(signed *wire.PushMessage, u *wire.Update, now time.Time) {
	h.News.Keep(signed, u, now)
	h.driver.SendToSubscribers(h.Members(), u.Digest.Owner, signed)
}

// ReceiveFrame processes all of a push frame but its updates and messages. Call it before those are taken.
func (h *Holder) ReceiveFrame(tt *Topic, from wire.ID, f *wire.PushFrame, now time.Time) {
	if tt.Name != wire.Members {
		tt.Tree.Receive(from, f, now)
		return
	}
	if f.Ask != 0 || f.Ack != 0 { // the tree of members only measures round trips
		tt.Tree.Receive(from, &wire.PushFrame{Ask: f.Ask, Ack: f.Ack}, now)
	}
	if h.env.TakesNews(from) {
		h.News.Receive(from, f, now)
	}
}

// Redundant records that a peer has pushed a message that this node had already.
func (h *Holder) Redundant(tt *Topic, from wire.ID, version wire.PushVersion) {
	if tt.Name == wire.Members {
		h.News.PeerHas(from, version)
	} else {
		tt.Tree.Redundant(from, version)
	}
}

// receiveNews applies a pushed update on members, which came as a message unless signed is nil. It reports whether that has succeeded.
func (h *Holder) receiveNews(v *wire.Verified, signed *wire.PushMessage, from wire.ID, now time.Time) bool {
	tt, u := h.Members(), v.Update()
	d := &u.Digest
	held, _, _ := tt.State.Digest(d.Owner)
	version := wire.PushVersion{Owner: d.Owner.Short(), Version: d.Version}
	switch {
	case h.postponed.storing:
		h.postponed.add(v, func(now time.Time) { h.receiveNews(v, signed, from, now) })
		return false
	case isStale(d, &held):
		h.count(countDropped, "stale")
		h.News.PeerHas(from, version)
		return false
	case u.Previous > held.Version && len(u.Entries) > 0 && d.Owner != h.Self && h.env.TakesNews(from):
		h.News.Gap(from, version, now)
		return false
	case !h.Admission.AllowPush(tt.Name, u, h.proven(d.Owner), now):
		h.count(countDropped, "over_rate")
		return false
	}
	// Receive counts every failure, and starts the pull that repairs it.
	outcome, _, err := h.Receive(tt, v, Arrival{From: from, Cause: CauseRumor, Heard: true}, now)
	applied := err == nil && outcome == gossipstate.Applied
	if applied && signed != nil && d.Owner != h.Self && !tt.State.Offends(u) {
		h.passOnMessage(signed, u, now)
	}
	return applied
}
