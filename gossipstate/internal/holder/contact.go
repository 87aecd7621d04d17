// This file runs package contact: it supplies the inputs, stores the decisions, and schedules the syncs that they ask for.

package holder

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// contactRecord names the storedContact among the local records of the store.
	contactRecord = "contact"
	// contactRest is the pause between two regular decisions, for each member. It keeps their share of the CPU constant.
	contactRest = time.Millisecond
	// maxSteady bounds the pause that contactIsSteady adds. Guess.
	maxSteady = 2 * time.Second
	// fetchDialEvery is the pause between two dials of holders of a topic that is not current. Guess.
	fetchDialEvery = time.Second
	// fetchWidth is how many syncs one tick schedules for such a topic. Guess.
	fetchWidth = 3
	// maxSeenTopics bounds the names that AbandonedTopics can return.
	maxSeenTopics = 256
)

type storedContact struct {
	contact.Memory
	Seen []string
}

type contactState struct {
	tracker     *contact.Tracker
	results     map[string]contact.Result
	admitted    bool          // at the latest decision
	undecided   bool          // likewise
	incomplete  []string      // likewise
	outdated    bool          // another topic has become incomplete since then
	stored      storedContact // the contactRecord
	hasRecord   bool          // the store has it
	seen        []string      // the topics that members have ever listed, sorted
	seenAt      uint64        // the MembershipVersion when seen was updated
	next        time.Time
	steadyUntil time.Time // see contactIsSteady
	nextDial    time.Time

	members    []contact.Member // see readMembers
	neighbours []liveness.Member
}

// Contacts returns the latest decision on each topic. The caller must neither modify nor keep the map.
func (h *Holder) Contacts() map[string]contact.Result { return h.contact.results }

// Empty reports whether the node has never had the state of a topic.
func (h *Holder) Empty(topic string) bool {
	if h.Reads() {
		return h.reader.fetched[topic] == wire.ID{} && h.topics[topic].items.Len() == 0
	}
	return h.contact.tracker.Report(topic) == contact.Empty
}

// isUnsynced reports whether this node has yet to fetch a topic. One that waits only for holders that are gone already has
// all that the running holders have.
func (h *Holder) isUnsynced(topic string) bool {
	r := h.contact.results[topic]
	if r.State != contact.Syncing && r.State != contact.Empty {
		return false
	}
	return len(r.Missing) == 0 || slices.ContainsFunc(r.Missing, func(id wire.ID) bool { return !IsGone(h.Live.Status(id)) })
}

func (h *Holder) allCurrent() bool {
	return !slices.ContainsFunc(h.names, func(name string) bool { return h.contact.results[name].State != contact.Current })
}

// startContact makes the first decision. The store must have been loaded, and no peer heard yet.
func (h *Holder) startContact(now time.Time) {
	c := &h.contact
	record, _ := h.Disk.Record(contactRecord) // a damaged record is treated like a missing one
	err := json.Unmarshal(record, &c.stored)
	memory := c.stored.Memory
	if err != nil && h.IsMember(h.Self) { // as an older release left it
		memory.Held = h.names
		if listed := h.TopicsOf(h.Self); listed != nil {
			memory.Held = append(listed, wire.Members)
		}
	}
	h.readMembers()
	c.tracker, c.seen = contact.New(memory, c.members), slices.Clone(c.stored.Seen)
	c.hasRecord = err == nil
	h.DecideContact(now)
	h.saveContact()
}

// readMembers fills the lists of the other members and of the neighbours. It reuses them, since it runs on every tick.
func (h *Holder) readMembers() {
	c := &h.contact
	c.members, c.neighbours = c.members[:0], c.neighbours[:0]
	for m := range h.Live.All() {
		if m.Owner == h.Self {
			continue
		}
		member := contact.Member{
			ID: m.Owner, Generation: m.Generation, Status: m.Status, Since: m.Since, Heard: m.Heard,
			Refuses:  m.Status != liveness.Alive && h.Live.Refuses(m.Owner),
			Unproven: !h.cfg.Trusted && !h.Established(m.Owner),
		}
		if l := h.links[m.Owner]; l != nil {
			member.Neighbour = l.Stream != nil && l.Stream.Greeted
		}
		if m.Neighbour {
			c.neighbours = append(c.neighbours, m)
		}
		c.members = append(c.members, member)
	}
}

// noteTopics adds the topics that members list to those seen.
func (h *Holder) noteTopics() {
	c := &h.contact
	if c.seenAt == h.membership {
		return
	}
	c.seenAt = h.membership
	for name := range h.ListedTopics() {
		if i, found := slices.BinarySearch(c.seen, name); !found && len(c.seen) < maxSeenTopics {
			c.seen = slices.Insert(c.seen, i, name)
		}
	}
}

// AbandonedTopics returns, sorted, the topics that members have listed, and that no member lists now.
func (h *Holder) AbandonedTopics() []string {
	listed := h.ListedTopics()
	return slices.DeleteFunc(slices.Clone(h.contact.seen), func(name string) bool { return listed[name] })
}

// tickContact makes the regular decision, if it is due.
func (h *Holder) tickContact(now time.Time) {
	if !now.Before(h.contact.next) && !h.contactIsSteady(now) {
		h.DecideContact(now)
	}
	for _, name := range h.names {
		h.fetchFrom(h.contact.results[name].Fetch, now)
	}
}

// contactIsSteady reports whether the regular decision can wait for the neighbours' next beats: the node is current,
// and the members are as they were. With the default beat interval, this skips only the extra ticks of a busy node.
func (h *Holder) contactIsSteady(now time.Time) bool {
	c := &h.contact
	if c.seenAt != h.membership || !now.Before(c.steadyUntil) {
		return false
	}
	return h.Peers.Neighbours(nil) == len(c.neighbours)
}

// CheckAdmitted decides at once if the network has begun or ceased to admit this node, or if the node has begun to
// refuse state. Call it after each input.
func (h *Holder) CheckAdmitted(now time.Time) {
	if c := &h.contact; c.admitted != h.Admitted() || c.undecided != h.isUndecided() || c.outdated {
		h.DecideContact(now)
	}
}

// DecideContact decides the state of every topic.
func (h *Holder) DecideContact(now time.Time) {
	c := &h.contact
	h.readMembers()
	c.admitted, c.incomplete, c.outdated = h.Admitted(), h.incompleteTopics(), false
	c.undecided = h.isUndecided()
	h.noteTopics()
	starting := h.cfg.FirstSync > 0 && !h.Me.Published
	v := contact.View{
		Now: now, Admitted: c.admitted, Undecided: c.undecided, Follower: h.cfg.Follower, Members: c.members, Topics: h.names,
		Incomplete:   c.incomplete,
		Open:         !h.cfg.KeepsKeys,
		ExpectsPeers: h.env.ExpectsPeers(h.Empty(wire.Members)) || h.cfg.Follower || starting,
		Holds:        func(member wire.ID, topic string) bool { return h.Holding(member, topic) != Lacks },
		Unreachable:  map[string][]wire.ID{},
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
		c.results = h.readerContacts(&v)
	} else {
		c.results = c.tracker.Update(v)
	}
	c.next = now.Add(time.Duration(len(v.Members)) * contactRest)
	alone := len(v.Members) == 0 && c.results[wire.Members].State == contact.Current
	h.driver.ContactDecided(c.neighbours, alone || h.follows(), now)
	c.steadyUntil = now
	if len(c.neighbours) > 0 && h.allCurrent() && !h.env.Clock().Suspect() {
		c.steadyUntil = now.Add(min(h.cfg.Liveness.BeatInterval*3/4, maxSteady))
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
	if !tried || len(distant) == 0 || now.Before(h.contact.nextDial) {
		return
	}
	h.contact.nextDial = now.Add(fetchDialEvery)
	h.driver.Dial(distant[0]) // a later tick tries another
}

// Witnessed records a complete sync that this node has started with a member. In an inbound one it may have left some
// copies to other sessions. A follower is no witness: it repeats what it has been told, possibly by this node.
func (s *Sync) Witnessed() {
	h := s.h
	if h.cfg.Follower {
		h.setRefused(false)
	}
	for _, name := range h.names {
		if s.isComplete(name) {
			s.noteWithheld(name)
			h.contact.tracker.Synced(name, s.peer, s.TheirContact(name))
		}
	}
	s.link.started = h.Live.Heard(s.peer).After(s.link.since)
	if !h.allCurrent() || h.Syncs.CaughtUp().IsZero() {
		h.DecideContact(h.env.Now())
	}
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
		return both && s.h.Omits(s.peer, topic)
	})
}

// reportedContact returns the state of a topic for a hello. A node that still withholds its own keys is not current for others.
func (h *Holder) reportedContact(topic string, peer wire.ID) contact.State {
	state := h.contact.tracker.Report(topic)
	starting := !h.Me.Published && !h.cfg.Follower
	switch {
	case state == contact.Empty:
	case slices.Contains(h.contact.incomplete, topic):
		return h.reportIncomplete(topic)
	case topic == wire.Members:
	case starting, h.topics[topic].unrenewed != nil:
		return contact.Syncing
	case state == contact.Current && h.withholdsFrom(peer, topic):
		return contact.Withholding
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
	h.contact.tracker.Lost(peer)
	delete(h.reader.sources, peer)
}

// CheckSources schedules a follower's regular syncs with the source of each topic, which show whether that is still
// current. For a topic without a source it tries all connected holders. It returns the topics for which those have failed.
func (h *Holder) CheckSources(now time.Time) (unserved []string) {
	for _, name := range h.names {
		if h.Reads() && !h.readsTopic(name) {
			continue
		}
		result := h.contact.results[name]
		source := h.links[result.Source]
		if source != nil && now.Sub(source.synced[name]) >= h.cfg.AntiEntropy && !source.Syncing {
			source.SyncAt = now
		}
		if result.State != contact.Current && !result.Incomplete && !h.syncWithHolders(name, now) {
			unserved = append(unserved, name)
		}
	}
	return unserved
}

// syncWithHolders schedules a sync with each connected holder of topic, and reports whether one of them is yet untried.
func (h *Holder) syncWithHolders(topic string, now time.Time) (untried bool) {
	for _, l := range h.links {
		if l.TakesBeats && l.TakesSyncs && h.Holding(l.Owner, topic) != Lacks {
			l.WantSync(now)
			untried = untried || !l.tried
		}
	}
	return untried
}

// saveContact stores the tracker's memory if it has changed. The next call retries a failure.
func (h *Holder) saveContact() {
	c := &h.contact
	if h.cfg.Store == nil {
		return
	}
	memory := c.tracker.Memory()
	if c.hasRecord && memory.Equal(c.stored.Memory) && slices.Equal(c.seen, c.stored.Seen) {
		return
	}
	next := storedContact{memory, slices.Clone(c.seen)}
	if record, err := json.Marshal(next); err != nil || h.Disk.SetRecord(contactRecord, record) != nil {
		h.count(countStoreFailed, "others")
		return
	}
	c.stored, c.hasRecord = next, true
}
