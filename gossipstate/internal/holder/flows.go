// This file keeps the same state from crossing a slow link several times.
//
// A node syncs with several peers at once. If its own link is slow, each of those sessions would download the same copies, and
// all would take that much longer. The oldest slow download therefore has precedence, and other sessions skip what it is fetching.
// In the other direction, policy.Uplink limits how many peers are sent a large write at once. Fast transfers are not affected.

package holder

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// A link counts as slow if a transfer has stayed below slowLinkRate (1 Mbit/s, in bytes a second) for half of
	// policy.TransferTurn. It is then reported for slowLinkFor.
	slowLinkRate = 125_000
	slowLinkFor  = 5 * time.Minute
)

// ErrFetching ends a session that would fetch what another one is fetching.
var ErrFetching = errors.New("another session is fetching the same state")

// SlowLink is a recent slow transfer with a connected peer.
type SlowLink struct {
	Peer    wire.ID
	Sending bool
	policy.Flow
}

// SlowLinks returns the slow links, sorted by peer.
func (v *View) SlowLinks(now time.Time) (slow []SlowLink) {
	for _, peer := range slices.SortedFunc(maps.Keys(v.links), wire.ID.Compare) {
		if l := v.links[peer].slow; now.Sub(l.Last) < slowLinkFor {
			slow = append(slow, l)
		}
	}
	return slow
}

// transfer is the current run of updates of a session, in one direction.
type transfer struct {
	topic   string
	sending bool
	flow    policy.Flow
	partial wire.ID      // the owner of which parts are arriving
	holds   wire.Version // of the peer's copy of this node, if it has requested that
	ended   bool
	starved bool // this node has lacked CPU time during it, so its rate says nothing about the link
}

func (t *transfer) showsSlowLink() bool {
	return !t.starved && t.flow.Duration() >= policy.TransferTurn/2 && t.flow.Rate() < slowLinkRate
}

// Flowed records the progress of a transfer. The driver may skip transfers that end within a fraction of a second, and
// must call FlowEnded after all others. Flowed returns ErrFetching if the session must end, because an older one is
// downloading the same state.
func (s *Sync) Flowed(topic string, sending bool, flow policy.Flow) error {
	h, t := s.h, &s.transfer
	if t.ended {
		t.flow, t.ended, t.starved = policy.Flow{}, false, false
	}
	if sending {
		h.uplink.Sent(topic, s.peer, flow.Bytes-t.flow.Bytes, flow.Last)
	}
	if tt := h.topics[topic]; tt != nil && sending && flow.Slow() && h.Survey.IsLeaf(flow.Last) {
		tt.Tree.SendsBacklog(flow.Last)
	}
	t.topic, t.sending, t.flow = topic, sending, flow
	if s.link != nil && sending {
		s.link.sendsSlowly = flow.Slow() || (s.link.sendsSlowly && flow.Rate() < policy.SlowRate)
	}
	t.starved = t.starved || h.Meter.ShortOfCPU(flow.Last) || h.Meter.WasStarved()
	if s.link != nil && t.showsSlowLink() {
		s.link.slow = SlowLink{s.peer, sending, flow}
	}
	h.downloads = slices.DeleteFunc(h.downloads, func(d *Sync) bool { return !d.isSlowDownload(flow.Last) })
	key := policy.Key{Topic: topic, Owner: t.partial}
	if !s.isSlowDownload(flow.Last) {
		if !sending && flow.Slow() && h.arrivesElsewhere(s, key) { // a session without precedence yields too
			return ErrFetching
		}
		return nil
	}
	if h.lastDownload, s.slow = flow, true; !slices.Contains(h.downloads, s) {
		h.downloads = append(h.downloads, s)
	}
	if h.fetchesElsewhere(s, key) {
		return ErrFetching
	}
	return nil
}

// FlowEnded reports the end of a transfer.
func (s *Sync) FlowEnded() { s.transfer.ended = true }

// isSlowDownload reports whether s is a slow download that has precedence over later sessions.
//
// In an untrusted network, a hostile peer could send slowly on purpose to keep the node from fetching elsewhere. There the
// precedence lasts only for a short time, and only if this node has opened the session or has just started.
func (s *Sync) isSlowDownload(now time.Time) bool {
	switch t := &s.transfer; {
	case t.ended, t.sending, !t.flow.Slow(), !t.flow.Running(now):
		return false
	case s.h.cfg.Trusted:
		return true
	case now.Sub(s.began) > 2*policy.TransferTurn:
		return false
	}
	return s.isInitiator() || s.began.Sub(s.h.began) <= policy.StartupPeriod
}

// downloadsBefore returns the slow downloads that have precedence over s, which may be nil.
func (v *View) downloadsBefore(s *Sync) (earlier []*transfer) {
	for _, d := range v.downloads {
		if d == s {
			break
		}
		if d.isSlowDownload(v.env.Now()) {
			earlier = append(earlier, &d.transfer)
		}
	}
	return earlier
}

func (s *Sync) isInitiator() bool { return s != nil && s.views == nil && !s.Lists }

// catchesUpElsewhere reports whether the node is catching up over a slow link in a session other than s, which may be
// nil. A long download consists of several consecutive syncs. Between two of them, the next sync that this node opens
// has precedence.
func (v *View) catchesUpElsewhere(s *Sync) bool {
	switch {
	case !v.lastDownload.Running(v.env.Now()), v.Contact.AllCurrent():
		return false
	case s.isInitiator(), slices.Contains(v.downloads, s):
		return len(v.downloadsBefore(s)) > 0
	}
	return true
}

// arrivingElsewhere returns the owners of which sessions other than s are receiving parts.
func (h *Holder) arrivingElsewhere(s *Sync, topic string) (owners []wire.ID) {
	for _, t := range h.downloadsBefore(s) {
		if t.topic == topic && t.partial != (wire.ID{}) {
			owners = append(owners, t.partial)
		}
	}
	return owners
}

// fetchesElsewhere reports whether s, which may be nil, must leave a copy to another session.
func (h *Holder) fetchesElsewhere(s *Sync, key policy.Key) bool {
	if key.Topic != wire.Members && h.catchesUpElsewhere(s) {
		return true
	}
	return h.arrivesElsewhere(s, key)
}

// arrivesElsewhere reports whether a session other than s is receiving parts of a copy.
func (h *Holder) arrivesElsewhere(s *Sync, key policy.Key) bool {
	return slices.Contains(h.arrivingElsewhere(s, key.Topic), key.Owner)
}

// IsLargeWrite reports whether the driver must call MaySend for u. It does not use the Holder's state.
func (s *Sync) IsLargeWrite(u *wire.SyncUpdate) bool {
	return u.Update.More && u.Update.Digest.Owner == s.h.Self && u.Topic != wire.Members
}

// MaySend reports whether to send the next part of a large write. If not, the driver ends the transfer as truncated.
func (s *Sync) MaySend(topic string) bool {
	h, now := s.h, s.h.env.Now()
	isLeaf := h.Survey.IsLeaf(now)
	switch {
	case s.link == nil, !h.IsMember(s.peer), !h.proven(s.peer): // it might not pass the write on
		return true
	case !s.link.sendsSlowly && !isLeaf:
		return true
	case isLeaf:
		h.topics[topic].Tree.LacksBacklog(s.peer)
	}
	const entryOverhead = 64 // bytes that the encoding adds to a key and its value, about
	own, _, _ := h.topics[topic].State.Digest(h.Self)
	size := int(own.Bytes) + entryOverhead*int(own.Entries)
	return h.uplink.Admits(policy.Fetch{Topic: topic, Peer: s.peer, Holds: s.transfer.holds, Size: size}, isLeaf, now)
}

// MayFinishCopy reports whether a follower is sent the rest of a copy although its turn has ended. Its next session would fetch
// what the owner has written meanwhile too, and never finish on a link that is slower than those writes.
func (s *Sync) MayFinishCopy() bool {
	const fewSessions = policy.MaxSyncsServed / 4 // leaves room for other followers
	return !s.h.IsMember(s.peer) && s.h.Syncs.Served() <= fewSessions
}
