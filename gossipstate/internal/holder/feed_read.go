// This file holds the state of a reader. It has no links and no copies of other owners on members. Its access list is
// the merge of the public lists, with itself added as a read-only member.

package holder

import (
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// publicListsRecord names a reader's public lists among the local records of the store.
const publicListsRecord = "public-lists"

type readerState struct {
	active  bool
	listed  []wire.Item          // the public lists that are in force
	sources map[wire.ID][]string // the topics on which each connected member was current at its latest sync
	fetched map[string]wire.ID   // the member from which this process has last received all of each topic
}

// Reads reports whether this node is a reader.
func (h *Holder) Reads() bool { return h.reader.active }

// MayRead reports whether this node is a reader or can become one. A node that has been a member cannot, so that its
// removal stays visible as a fault.
func (h *Holder) MayRead() bool {
	list := h.access.list
	return h.Reads() || (h.cfg.MayRead && list != nil && !list.Held() && !list.Authority(h.Self))
}

func (h *Holder) follows() bool { return h.cfg.Follower || h.Reads() }

func (h *Holder) setReads(active bool) {
	h.reader.active = active
	h.Life.SetReader(active, h.follows())
}

// currentList builds the access list. A reader becomes a member as soon as it holds a full list that names it.
func (h *Holder) currentList() *gossipstate.Access {
	list := h.Members().State.Access(h.cfg.Authorities)
	if h.setReads(h.Reads() && !list.Member(h.Self)); !h.Reads() {
		return list
	}
	list = h.access.public.Access(h.cfg.Authorities)
	return list.With(list.Grant(h.Self, gossipstate.RoleReadOnly))
}

// loadPublicLists resumes reading after a restart. It precedes the loading of the copies.
func (h *Holder) loadPublicLists() {
	var lists [][]byte
	if record, _ := h.Disk.Record(publicListsRecord); !h.cfg.MayRead || json.Unmarshal(record, &lists) != nil {
		return // damaged lists are fetched again
	}
	for _, encoded := range lists {
		u, _ := wire.UnmarshalUpdate(encoded)
		h.restorePublicList(u, h.env.Now())
	}
	h.setReads(h.access.public.Access(h.cfg.Authorities).Held())
}

// savePublicLists stores the lists of a reader, and erases those of a node that has become a member.
func (h *Holder) savePublicLists() {
	var lists [][]byte
	for _, item := range h.access.public.Items() {
		if h.Reads() {
			lists = append(lists, wire.MarshalUpdate(&h.access.public.Updates(wire.Want{Owner: item.Owner}, math.MaxInt)[0]))
		}
	}
	if record, err := json.Marshal(lists); err != nil || h.Disk.SetRecord(publicListsRecord, record) != nil {
		h.count(countStoreFailed, "others")
	}
}

// BeginFeed makes s a reader's session with a member that has sent the given hello.
func (s *Sync) BeginFeed(theirs *wire.SyncHello) {
	s.ours, s.theirs, s.snapshots = theirs.Topics, theirs.Topics, map[policy.Key]bool{}
}

// FeedWants returns the requests for those of a member's copies that this node lacks and would accept.
func (s *Sync) FeedWants(topic string, theirs []wire.Item) (wants []wire.Want) {
	h := s.h
	state, accepts := h.topics[topic].State, func(owner wire.ID) bool {
		return h.IsMember(owner) && !h.access.list.ReadOnly(owner) && !h.memory.rejected.has(topic, owner)
	}
	if topic == wire.Members {
		state, accepts = h.access.public, func(owner wire.ID) bool {
			return h.access.public.Access(h.cfg.Authorities).Authority(owner)
		}
	}
	h.memory.retryChanged(topic, theirs, h.env.Now())
	for _, want := range reconcile.Compare(state.Items(), theirs).Ask {
		if s.snapshots[policy.Key{Topic: topic, Owner: want.Owner}] {
			want = wire.Want{Owner: want.Owner}
		}
		if len(wants) < wire.MaxFrameItems && accepts(want.Owner) {
			want.Staged = state.Staged(want.Owner, s.peer)
			wants = append(wants, want)
		}
	}
	return wants
}

// takeFeed applies an update that a reader has requested. If it does not fit, the next request is for the snapshot.
func (s *Sync) takeFeed(topic string, v *wire.Verified, now time.Time) {
	h, owner := s.h, v.Update().Digest.Owner
	var err error
	if topic == wire.Members {
		_, err = h.access.public.Apply(v, s.peer, now)
	} else {
		_, _, err = h.Receive(h.topics[topic], v, Arrival{From: s.peer, Cause: CauseSync}, now)
	}
	if errors.Is(err, gossipstate.ErrDiverged) { // the owner has lost writes, and no member takes them back from a reader
		h.Life.Discard(topic, owner, now)
		h.runLifetime(now)
	}
	if err != nil {
		s.snapshots[policy.Key{Topic: topic, Owner: owner}] = true
	}
}

// UsePublicLists puts the fetched lists in force. It returns the topics to fetch from the peer, if the lists name it.
func (s *Sync) UsePublicLists() []string {
	h := s.h
	if items := h.access.public.Items(); h.MayRead() && !slices.Equal(items, h.reader.listed) {
		h.reader.listed = items
		h.setReads(true)
		h.reloadAccess(h.env.Now())
	}
	return slices.DeleteFunc(slices.Clone(h.names[1:]), func(name string) bool {
		_, _, offered := s.Owners(name)
		return !offered || !h.readsTopic(name) || !h.access.list.Member(s.peer)
	})
}

// readsTopic reports whether this node is a reader, and may have the topic. On members it has the public lists.
func (h *Holder) readsTopic(name string) bool {
	return h.Reads() && (name == wire.Members || h.access.list.Publishes(name))
}

// FeedFetched records that a reader has all that the peer holds of topics.
func (s *Sync) FeedFetched(topics []string) {
	h := s.h
	h.LoseSource(s.peer)
	for _, name := range topics {
		if theirs := s.TheirContact(name); theirs != contact.Empty {
			h.reader.fetched[name], h.reader.fetched[wire.Members] = s.peer, s.peer
			h.setRefused(false)
		}
		if s.TheirContact(name) == contact.Current {
			h.reader.sources[s.peer] = append(h.reader.sources[s.peer], name, wire.Members)
		}
	}
	h.DecideContact(h.env.Now())
}

// HasRead reports whether this node is a reader, and has fetched each of its published topics.
func (h *Holder) HasRead() bool {
	return h.Reads() && !slices.ContainsFunc(h.names, func(name string) bool {
		return h.readsTopic(name) && h.reader.fetched[name] == wire.ID{}
	})
}

// readerContacts decides the state of each topic of a reader, which is only as current as its sources.
func (h *Holder) readerContacts(v *contact.View) map[string]contact.Result {
	results := map[string]contact.Result{}
	served := slices.Concat(slices.Collect(maps.Values(h.reader.sources))...)
	for _, name := range v.Topics {
		switch last, fetched := h.reader.fetched[name]; {
		case !v.Admitted, !h.readsTopic(name):
			results[name] = contact.Result{State: contact.NotAdmitted}
		case slices.Contains(v.Incomplete, name):
			results[name] = contact.Result{State: contact.Syncing, Incomplete: true}
		case fetched && !slices.Contains(served, name):
			results[name] = contact.Result{State: contact.CutOff, Missing: []wire.ID{last}}
		case !fetched, slices.Contains(v.Unreviewed, name):
			results[name] = contact.Result{State: contact.Syncing}
		default:
			results[name] = contact.Result{State: contact.Current}
		}
	}
	return results
}
