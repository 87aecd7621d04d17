// This file runs package contact: it supplies the inputs, publishes and stores the decisions, and starts the syncs
// that they ask for.

package replica

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"maps"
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
	// fetchDialEvery is the pause between two dials of holders of a topic that is not current. Guess.
	fetchDialEvery = time.Second
	// fetchWidth is how many syncs one tick schedules for such a topic. Guess.
	fetchWidth = 3
	// maxSeenTopics bounds the names that Replica.AbandonedTopics can return.
	maxSeenTopics = 256
)

var contactStates = map[contact.State]ContactState{
	contact.Current: ContactCurrent, contact.Syncing: ContactSyncing, contact.Empty: ContactSyncing,
	contact.CutOff: ContactCutOff, contact.NotAdmitted: ContactNotAdmitted,
}

type storedContact struct {
	contact.Memory
	Seen []string
}

// contactDriver is the loop's state for package contact.
type contactDriver struct {
	tracker  *contact.Tracker
	results  map[string]contact.Result
	admitted bool     // at the latest decision
	stored   []byte   // the contactRecord
	seen     []string // the topics that members have ever listed, sorted
	seenSeq  uint64   // of members when seen was updated
	next     time.Time
	nextDial time.Time
}

// start makes the first decision. The store must have been loaded, and no peer heard yet.
func (d *contactDriver) start(t *loop, now time.Time) {
	var memory storedContact
	if st := t.r.cfg.Store; st != nil {
		d.stored, _ = st.Local(contactRecord) // a damaged record is treated like a missing one
	}
	if v := t.owners(); json.Unmarshal(d.stored, &memory) != nil && v.isMember(v.self) { // as an older release left it
		memory.Held = t.r.topicNames()
		if listed := v.topicsOf(v.self); listed != nil {
			memory.Held = append(listed, wire.Members)
		}
	}
	d.tracker, d.seen = contact.New(memory.Memory, d.members(t, t.live.Members(now))), memory.Seen
	d.decide(t, now)
	d.save(&t.disk)
}

func (d *contactDriver) members(t *loop, all []liveness.Member) (members []contact.Member) {
	for _, m := range all {
		if m.Owner == t.r.self {
			continue
		}
		member := contact.Member{
			ID: m.Owner, Generation: m.Generation, Status: m.Status, Since: m.Since, Heard: m.Heard,
			Refuses:  m.Status != liveness.Alive && t.live.Refuses(m.Owner),
			Unproven: !t.r.trusted() && !t.established(m.Owner),
		}
		if p := t.peers.Get(m.Owner); p != nil {
			member.Neighbour = p.Stream != nil && p.Stream.Greeted
		}
		members = append(members, member)
	}
	return members
}

// tick makes the regular decision, if it is due.
func (d *contactDriver) tick(t *loop, now time.Time) {
	if !now.Before(d.next) {
		d.decide(t, now)
	}
	for _, name := range t.r.topicNames() {
		d.fetch(t, d.results[name].Fetch, now)
	}
}

// decide decides the state of every topic, and publishes it. The same view of the members serves to check the clock.
func (d *contactDriver) decide(t *loop, now time.Time) {
	owners, cfg, all := t.owners(), &t.r.cfg, t.live.Members(now)
	d.admitted = t.admitted()
	d.noteTopics(owners)
	v := contact.View{
		Now: now, Admitted: d.admitted, Follower: t.r.follows, Members: d.members(t, all), Topics: t.r.topicNames(),
		ExpectsPeers: t.r.follows || (cfg.FirstSync > 0 && !t.me.Published),
		Holds:        func(member wire.ID, topic string) bool { return owners.holding(member, topic) != lacks },
		Unreachable:  map[string][]wire.ID{},
	}
	if cfg.ExpectsPeers != nil && cfg.ExpectsPeers(d.tracker.Report(wire.Members) == contact.Empty) {
		v.ExpectsPeers = true
	}
	for name, links := range t.partners.Topics() {
		v.Unreachable[name] = slices.DeleteFunc(slices.Clone(links.Unreachable), func(id wire.ID) bool {
			return !owners.trusted && !t.established(id)
		})
	}
	d.results, d.next = d.tracker.Update(v), now.Add(time.Duration(len(v.Members))*contactRest)
	var fault error
	if t.r.follows {
		fault = t.followerFault(now)
	}
	d.publish(t.r, t.members(), fault)
	alone := len(v.Members) == 0 && d.results[wire.Members].State == contact.Current
	t.r.clock.compare(all, alone || t.r.follows)
}

func (d *contactDriver) publish(r *Replica, members *topicState, fault error) {
	old := r.contacts.Load()
	list := &contactList{topics: map[string]Contact{}, changed: old.changed}
	for name, result := range d.results {
		c := Contact{Topic: name, State: contactStates[result.State], Last: result.Last, Err: fault}
		if fault != nil && c.State == ContactCurrent {
			c.State = ContactSyncing
		}
		c.Empty = d.tracker.Report(name) == contact.Empty
		for _, id := range result.Missing {
			c.Missing = append(c.Missing, cmp.Or(members.nameOf(id), PeerOf(id).String()))
		}
		slices.Sort(c.Missing)
		list.topics[name] = c
	}
	if !maps.EqualFunc(old.topics, list.topics, Contact.same) {
		list.changed = make(chan struct{})
		defer close(old.changed)
	}
	r.contacts.Store(list)
}

// fetch schedules a sync with some of holders that are connected. If those have been tried, it also dials another.
func (d *contactDriver) fetch(t *loop, holders []gossipstate.ID, now time.Time) {
	var distant []gossipstate.ID
	tried, scheduled := false, 0
	for _, i := range t.rng.Perm(len(holders)) {
		switch l := t.links[PeerOf(holders[i])]; {
		case l == nil:
			distant = append(distant, holders[i])
		case scheduled < fetchWidth:
			if l.WantSync(now); l.SyncBackoff == 0 && len(l.synced) > 0 && !l.InSession() {
				l.SyncAt = now // the peer has had its turn
			}
			tried, scheduled = tried || len(l.synced) > 0, scheduled+1
		}
	}
	if !tried || len(distant) == 0 || now.Before(d.nextDial) {
		return
	}
	d.nextDial = now.Add(fetchDialEvery)
	t.tasks.spawn(func(ctx context.Context) { _ = t.r.connect(ctx, distant[0]) }) // a later tick tries another
}

// synced records a complete sync that this node has started. In an inbound one it may have left some copies to other
// sessions. Only a member is a witness: a follower repeats what it has been told, possibly by this node.
func (d *contactDriver) synced(t *loop, s *session, now time.Time) {
	if !t.r.speaks(s.peer, t.r.beatProtocol()) {
		return
	}
	if t.r.follows {
		t.setRefused(false)
	}
	for _, name := range t.r.topicNames() {
		if _, _, both := s.owners(name); both && !s.mayHaveWithheld(t.owners(), name) {
			d.tracker.Synced(name, s.owner(), s.theirContact(name))
		}
	}
	waiting := slices.ContainsFunc(t.r.Contacts(), func(c Contact) bool { return c.State != ContactCurrent })
	if waiting || t.syncs.CaughtUp().IsZero() {
		d.decide(t, now)
	}
}

// lost records that l no longer delivers changes. l may be nil.
func (d *contactDriver) lost(l *link) {
	if l != nil {
		d.tracker.Lost(l.owner)
	}
}

// mayHaveWithheld reports whether the peer is still starting, and this node lacks its keys on a topic. A node sends
// its own keys only once it has signed them again.
func (s *session) mayHaveWithheld(v ownerView, topic string) bool {
	if topic == wire.Members || s.theirContact(topic) != contact.Syncing {
		return false
	}
	_, held := v.topics[topic].state.Item(s.owner())
	return !held && v.live.Status(s.owner()) != liveness.Alive
}

// theirContact returns the state of a topic that the peer has reported in its hello.
func (s *session) theirContact(topic string) contact.State {
	for _, sum := range s.theirs {
		if state := contact.State(sum.Contact); sum.Topic == topic && contactStates[state] != "" {
			return state
		}
	}
	return contact.Unknown
}

// noteTopics adds the topics that members list to those seen.
func (d *contactDriver) noteTopics(v ownerView) {
	if d.seenSeq == v.topics[wire.Members].seq {
		return
	}
	d.seenSeq = v.topics[wire.Members].seq
	for name := range v.listedTopics() {
		if i, found := slices.BinarySearch(d.seen, name); !found && len(d.seen) < maxSeenTopics {
			d.seen = slices.Insert(d.seen, i, name)
		}
	}
}

// save stores the tracker's memory if it has changed. The next call retries a failure.
func (d *contactDriver) save(disk *persister) {
	if disk.store == nil {
		return
	}
	record, err := json.Marshal(storedContact{d.tracker.Memory(), d.seen})
	if err != nil || bytes.Equal(record, d.stored) {
		return
	}
	if disk.await(func() error { return disk.store.SetLocal(contactRecord, record) }) != nil {
		disk.counters.one(CountStoreFailed, "others")
		return
	}
	d.stored = record
}

// admitted reports whether the access list, if any, names this node, and its peers do not refuse it.
func (t *loop) admitted() bool {
	switch list := t.access.list; {
	case t.isRefused():
		return false
	case list == nil:
		return true
	case t.me.Published && list.Forgotten(t.r.self, t.me.Generation):
		return false
	default:
		return list.Member(t.r.self)
	}
}
