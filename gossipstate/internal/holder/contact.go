// This file runs package contact: it supplies the inputs, stores the decisions, and schedules the syncs that they ask for.

package holder

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// contactRecord names the record of the contact.Monitor among the local records of the store.
	contactRecord = "contact"
	// fetchDialEvery is the pause between two dials of holders of a topic that is not current. Guess.
	fetchDialEvery = time.Second
	// fetchWidth is how many syncs one tick schedules for such a topic. Guess.
	fetchWidth = 3
	// syncAllowance is how long two consecutive syncs of a follower may take together while it stays current. With the default
	// interval between them, it is then never 30 s behind.
	syncAllowance = 15 * time.Second
)

// Empty reports whether the node has never had the state of a topic.
func (v *View) Empty(topic string) bool {
	if v.Reads() {
		return !v.reader.HasFetched(topic) && v.topics[topic].items.Len() == 0
	}
	return v.Contact.Report(topic) == contact.Empty
}

// startContact makes the first decision. The store must have been loaded, and no peer heard yet.
func (h *Holder) startContact(now time.Time) {
	var held []string
	if listed := h.Lists.TopicsOf(h.Self); listed != nil {
		held = append(listed, wire.Members)
	} else if h.IsMember(h.Self) {
		held = h.names
	}
	record, _ := h.Disk.Record(contactRecord) // a damaged record is treated like a missing one
	h.Contact.Start(record, held)
	h.DecideContact(now)
	h.saveContact()
}

// tickContact makes the regular decision, if it is due.
func (h *Holder) tickContact(now time.Time) {
	h.completeAwaited()
	if h.Contact.Due(h.membership, h.Peers.Neighbours(nil), now) {
		h.DecideContact(now)
	}
	for _, name := range h.names {
		h.fetchFrom(h.Contact.Results[name].Fetch, now)
	}
}

// CheckAdmitted decides at once if the network has begun or ceased to admit this node, or if the node has begun to
// refuse state. Call it after each input.
func (h *Holder) CheckAdmitted(now time.Time) {
	if h.Contact.Outdated(h.Admitted(), h.isUndecided()) {
		h.DecideContact(now)
	}
}

// expectsVisitors reports whether members can be expected to join and vanish.
func (h *Holder) expectsVisitors() bool {
	return h.cfg.Open || h.hasOpenMember && !h.cfg.Follower || !h.cfg.KeepsKeys
}

// DecideContact decides the state of every topic.
func (h *Holder) DecideContact(now time.Time) {
	c := h.Contact
	members, neighbours := c.ReadMembers()
	c.NoteTopics(h.membership, h.Lists.Listed)
	starting := h.cfg.FirstSync > 0 && !h.Me.Published
	v := contact.View{
		Now: now, Admitted: h.Admitted(), Undecided: h.isUndecided(), Follower: h.cfg.Follower, Members: members, Topics: h.names,
		Incomplete:   h.incompleteTopics(),
		Open:         h.expectsVisitors(),
		Unheard:      h.Engine.Unacknowledged(now),
		ExpectsPeers: h.env.ExpectsPeers(h.Empty(wire.Members)) || h.cfg.Follower || starting,
		Holds:        func(member wire.ID, topic string) bool { return !h.Lists.Lacks(member, topic) },
		Unreachable:  map[string][]wire.ID{},
		MaxAge:       h.cfg.AntiEntropy + syncAllowance,
	}
	for _, name := range h.names {
		if h.Life.Stale(name) {
			v.Unreviewed = append(v.Unreviewed, name)
		}
		for _, id := range h.env.Unreachable(name) {
			if h.proven(id) {
				v.Unreachable[name] = append(v.Unreachable[name], id)
			}
		}
	}
	if h.Reads() {
		c.Decided(&v, h.reader.Contacts(&v, h.readsTopic))
	} else {
		c.Decided(&v, c.Update(v))
	}
	alone := len(members) == 0 && c.Results[wire.Members].State == contact.Current
	h.driver.ContactDecided(neighbours, alone || h.follows(), now)
	if len(neighbours) > 0 && c.AllCurrent() && !h.env.Clock().Suspect() {
		c.Rest(h.cfg.Liveness.BeatInterval, now)
	}
}

// fetchFrom schedules a sync with some of holders that are connected. If those have been tried, it also dials another.
func (h *Holder) fetchFrom(holders []gossipstate.ID, now time.Time) {
	var distant []gossipstate.ID
	tried, scheduled := false, 0
	for _, i := range h.rng.Perm(len(holders)) {
		switch l := h.links[holders[i]]; {
		case l == nil:
			distant = append(distant, holders[i])
		case scheduled < fetchWidth:
			if l.WantSync(now); l.SyncBackoff == 0 && len(l.synced) > 0 && !l.InSession() {
				l.SyncAt = now // the peer has had its turn
			}
			tried, scheduled = tried || len(l.synced) > 0, scheduled+1
		}
	}
	if !tried || len(distant) == 0 || now.Before(h.nextFetchDial) {
		return
	}
	h.nextFetchDial = now.Add(fetchDialEvery)
	h.driver.Dial(distant[0]) // a later tick tries another
}

// NoteCaughtUp records a complete sync that this node has started with a member. In an inbound one it may have left some
// copies to other sessions. A follower does not count: it repeats what it has been told, possibly by this node.
func (s *Sync) NoteCaughtUp() {
	h := s.h
	if h.cfg.Follower {
		h.setRefused(false)
	}
	for _, name := range h.names {
		if h.cfg.ReadsOnly {
			s.pullWithheld(h.topics[name])
		}
		if s.isComplete(name) {
			h.Contact.Synced(name, s.peer, s.TheirContact(name), s.provenTime(name))
		}
	}
	s.link.started = h.Live.Heard(s.peer).After(s.link.since)
	if !h.Contact.AllCurrent() || h.Syncs.CaughtUp().IsZero() {
		h.DecideContact(h.env.Now())
	}
}

// provenTime returns as of when a complete sync has made a topic complete. It is zero if another session has disturbed an update,
// or if some changes are still on their way.
func (s *Sync) provenTime(topic string) time.Time {
	if slices.Contains(s.unjoined, topic) || s.deferProof(topic) {
		return time.Time{}
	}
	return s.began
}

// isComplete reports whether the sync has brought all that the peer has of a topic.
func (s *Sync) isComplete(topic string) bool {
	switch _, _, both := s.Owners(topic); {
	case !both, slices.Contains(s.deferred, topic):
		return false
	case !s.knowsPeer(), s.mayHaveWithheld(topic):
		return false
	}
	return !s.awaitsOwn(topic)
}

// knowsPeer reports whether this node's copy of the peer on members agrees with the peer's hello. A starting peer withholds
// that copy, so this node may have none or an old one, and would then become current without the peer's keys.
func (s *Sync) knowsPeer() bool {
	if !s.h.IsMember(s.peer) {
		return s.TheirContact(wire.Members) == contact.Empty // a new node has no keys yet
	}
	return !slices.ContainsFunc(s.h.names, func(topic string) bool {
		_, _, both := s.Owners(topic)
		return both && s.h.Lists.Omits(s.peer, topic)
	})
}

// reportedContact returns the state of a topic for a hello. A node that still withholds its own keys is not current for others.
func (h *Holder) reportedContact(topic string) contact.State {
	state := h.Contact.Report(topic)
	starting := !h.Me.Published && !h.cfg.Follower
	switch {
	case state == contact.Empty:
	case h.Contact.Incomplete(topic):
		return h.reportIncomplete(topic)
	case topic == wire.Members:
	case starting, h.topics[topic].unrenewed != nil:
		return contact.Syncing
	}
	return state
}

// mayHaveWithheld reports whether the peer may be starting, and have keys on a topic that this node lacks. A node sends
// its own keys only once it has signed them again. A stored copy of the peer proves nothing, since it may be older.
func (s *Sync) mayHaveWithheld(topic string) bool {
	switch {
	case topic == wire.Members || s.TheirContact(topic) != contact.Syncing:
		return false
	case s.wasAlive && s.link.started:
		return false
	}
	k, err := s.sketch(topic)
	equal := func(sum wire.SyncSummary) bool { return sum.Topic == topic && sum.Fingerprint == k.Fingerprint() }
	return err != nil || !slices.ContainsFunc(s.theirs, equal)
}

// awaitsOwn reports whether writes that this node had lost are still being fetched from the peer, or wait to be merged.
func (s *Sync) awaitsOwn(topic string) bool {
	if topic == wire.Members {
		return false
	}
	unmerged := !s.h.Me.Published && s.h.topics[topic].lost.Generation() != 0
	return unmerged || s.h.recovery.fetches[fetchKey{topic, s.peer}]
}

// TheirContact returns the state of a topic that the peer has reported in its hello.
func (s *Sync) TheirContact(topic string) contact.State {
	for _, sum := range s.theirs {
		if state := contact.State(sum.Contact); sum.Topic == topic && state <= contact.Withholding {
			return state
		}
	}
	return contact.Unknown
}

// LoseSource records that peer no longer delivers changes to a follower.
func (h *Holder) LoseSource(peer wire.ID) {
	h.Contact.Lost(peer)
	h.reader.Lost(peer)
}

// followedTopics returns the topics that a follower or reader may have.
func (v *View) followedTopics() []string {
	return slices.DeleteFunc(slices.Clone(v.names), func(name string) bool { return v.Reads() && !v.readsTopic(name) })
}

// FollowsAllTopics reports whether this is a follower or reader that is current on all topics that it may have.
func (v *View) FollowsAllTopics() bool {
	isNotCurrent := func(name string) bool { return v.Contact.Results[name].State != contact.Current }
	return (v.cfg.Follower || v.Reads()) && !slices.ContainsFunc(v.followedTopics(), isNotCurrent)
}

// IsServedBy reports whether a follower or reader is current through member, by a sync that began no earlier than since.
func (h *Holder) IsServedBy(member wire.ID, since, now time.Time) bool {
	h.DecideContact(now)
	for _, name := range h.followedTopics() {
		result := h.Contact.Results[name]
		isSource := result.Source == member || h.Reads() && h.reader.Serves(member, name)
		if !isSource || result.State != contact.Current || result.AsOf.Before(since) {
			return false
		}
	}
	return true
}

// CheckSources schedules a follower's regular syncs with the source of each topic, which show whether that is still
// current. For a topic without a source it tries all connected holders. It returns the topics for which those have failed.
func (h *Holder) CheckSources(now time.Time) (unserved []string) {
	for _, name := range h.followedTopics() {
		result := h.Contact.Results[name]
		source := h.links[result.Source]
		if source != nil && !source.Syncing && (result.Behind || now.Sub(source.synced[name]) >= h.cfg.AntiEntropy) {
			source.SyncAt = now
		}
		if result.LacksSource() && !h.syncWithHolders(name, now) {
			unserved = append(unserved, name)
		}
	}
	return unserved
}

// syncWithHolders schedules a sync with each connected holder of topic, and reports whether one of them is yet untried.
func (h *Holder) syncWithHolders(topic string, now time.Time) (untried bool) {
	for _, l := range h.links {
		if l.TakesBeats && l.TakesSyncs && !h.Lists.Lacks(l.Owner, topic) {
			l.WantSync(now)
			untried = untried || !l.tried
		}
	}
	return untried
}

// saveContact stores the monitor's record if it has changed. The next call retries a failure.
func (h *Holder) saveContact() {
	if h.Contact.Save(func(record []byte) error { return h.Disk.SetRecord(contactRecord, record) }) != nil {
		h.count(countStoreFailed, "others")
	}
}
