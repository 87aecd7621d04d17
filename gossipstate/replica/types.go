// This file holds the value types of the public API: entries, options, events and members.

package replica

import (
	"bytes"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// Value is one entry as a reader sees it. The zero Value means no entry. The caller owns its slices.
type Value struct {
	Key         string
	Owner       peer.ID
	Value       []byte // nil when Deleted
	Clock       gossipstate.Clock
	Version     gossipstate.Version // the owner's version at which it was written
	ContentType string
	Written     time.Time // as claimed by the owner; zero if not given
	Expires     time.Time // zero if it never expires
	Deleted     bool
	Ext         []byte           // signed additions to the entry: see PROTOCOL.md
	Root        gossipstate.Root // root of the owner's state that contains the entry
	// Author is the original writer, as claimed by Owner, if Owner has adopted the entry; otherwise "". Watchers get no event when only
	// Owner changes.
	Author peer.ID
}

// owned returns v with slices that the state does not share.
func (v Value) owned() Value {
	v.Value, v.Ext = bytes.Clone(v.Value), bytes.Clone(v.Ext)
	return v
}

// Written is the result of a write.
type Written struct {
	Value     Value
	PeersSent int // topic peers that the rumor was sent to; 0 is not an error, as anti-entropy delivers the write later
}

// WriteOptions are the options of Set and Delete. The zero value writes unconditionally and without expiry.
type WriteOptions struct {
	ContentType string
	TTL         time.Duration      // 0 for no expiry, otherwise at least 1 s
	Expires     time.Time          // if not zero, the time of expiry by this node's clock, instead of TTL
	IfClock     *gossipstate.Clock // if set, the key's local clock must equal it (0 means absent), or the write fails with ConflictError
	IfWrite     uint64             // if not 0, the Value.WriteID of the key's local value must equal it, likewise
}

// ListOptions select entries. The zero value lists the merged view of every live shared key.
type ListOptions struct {
	Prefix     string
	Owner      peer.ID // only this owner's entries; "" selects the merged view of shared keys and all owners' other keys
	Tombstones bool    // include deleted keys whose tombstones are still held
	LiveOwners bool    // only keys whose writer is alive or suspect; a Follower can exclude only writers that have left
	AtRisk     bool    // only shared keys whose holders have been gone for Config.KeepAfter and that no node has adopted: see Unadopted

	After      string  // only entries that follow this key
	AfterOwner peer.ID // if set, also the entries under the owned key After whose owner follows this one
	Limit      int     // the maximum number of entries; 0 means all
}

// EventKind is the type of an Event.
type EventKind uint8

const (
	// Put means that the key has a new value.
	Put EventKind = iota + 1
	// Deleted means that the key was removed.
	Deleted
	// Lost reports a write conflict: Old lost to New, whose writer may not have seen Old. Event.Why gives the reason. The event itself
	// changes nothing; if New is a change, a separate Put or Deleted follows.
	Lost
	// Synced marks the end of the snapshot. The events after it are changes.
	Synced
	// Lagged means that Missed events were dropped, because the reader was too slow or resumed from too old an event. A new snapshot and
	// Synced follow.
	Lagged
)

// String returns the name of the kind in lower case, such as "put".
func (k EventKind) String() string {
	names := [...]string{Put: "put", Deleted: "deleted", Lost: "lost", Synced: "synced", Lagged: "lagged"}
	if k < Put || int(k) >= len(names) {
		return fmt.Sprintf("EventKind(%d)", uint8(k))
	}
	return names[k]
}

// Cause is the reason for an Event.
type Cause string

// Causes of events. More may be added; treat an unknown cause as an update from a peer.
const (
	CauseWrite     Cause = "write"     // a local write
	CauseRumor     Cause = "rumor"     // a peer's rumor
	CauseSync      Cause = "sync"      // anti-entropy
	CauseImport    Cause = "import"    // an operator imported it
	CauseExpired   Cause = "expired"   // the value's time to live has passed
	CauseForgotten Cause = "forgotten" // this replica has forgotten the owner
	CauseAccess    Cause = "access"    // an authority changed the membership or the write rules
	CauseWithdrawn Cause = "withdrawn" // its writer withdrew the value, usually for a newer one that has not arrived yet
)

// Event is one change of a topic, as observed by this replica.
type Event struct {
	// Seq increases by one with every change of the topic, including changes outside the watched prefix. It starts at the process's
	// start time in Unix microseconds, so that an earlier process has smaller numbers.
	Seq    uint64
	Kind   EventKind
	Old    Value  // the previous value; zero if there was none
	New    Value  // zero for Synced and Lagged; has Deleted set for Deleted. Clock is the key's version, Owner the origin
	Remote bool   // the change came from a peer
	Cause  Cause  // "" in a snapshot, and for Synced and Lagged
	Missed uint64 // for Lagged, the number of dropped events; 0 if unknown
}

// Why returns a human-readable explanation of why Old lost in a Lost event. It returns "" for other kinds.
func (e *Event) Why() string {
	switch {
	case e.Kind != Lost:
		return ""
	case e.Old.Clock == e.New.Clock:
		return "same clock, higher id wins"
	default:
		return fmt.Sprintf("it arrived after version %d", e.New.Clock)
	}
}

// Digest summarizes a replica's state of one topic.
type Digest struct {
	Topic       string
	Fingerprint [32]byte // SHA-256 over the sorted (owner, generation, version, root): equal on replicas that agree
	Owners      int
	Keys        int // live keys, both shared (merged view) and owned
	Tombstones  int
	Bytes       int
	// Disputed reports whether the replica still shows a write that has lost to an older one, while it asks its peers whether that
	// one is obsolete. It then differs from other replicas with the same Fingerprint, for at most a minute.
	Disputed bool
}

// Agreement is one member's response to a request for its digests.
type Agreement struct {
	Peer   peer.ID
	Digest Digest // the member's digest; only Topic, Fingerprint and Owners are set
	Behind int    // number of owners for which the member has older state than this node
	Err    error  // non-nil if the request failed
}

// Member is one owner as the failure detector sees it.
type Member struct {
	ID         peer.ID
	Name       string
	Self       bool
	Status     string // alive, suspect, dead, left
	Phi        float64
	Heard      time.Time // when the latest proof of life arrived; zero if none has
	Generation gossipstate.Generation
	Version    gossipstate.Version // version of its state on "members"
	Agent      string
	Tags       map[string]string
	Topics     []string  // the topics that it holds, except "members"; nil if its description has no list
	Agrees     bool      // its last beat carried this node's fingerprints; meaningful only for neighbours
	Neighbour  bool      // it exchanges beats with this node
	Since      time.Time // when it entered this status
	Accusers   []peer.ID // members with an active accusation against it, at most liveness.MaxNamed; nil if none
	Refuter    peer.ID   // peer that delivered the latest refutation; "" if there was none, or it came as a state update
	Refuted    time.Time // time of that refutation; zero if there was none

	Refuses     bool // it is suspect or dead, and its port refuses connections, so it is down rather than out of reach
	Equivocated bool // there is proof that it signed two histories; see Reader.Equivocation
	NameTaken   bool // the access list gives its name to another member or to an invite, so the name does not refer to it
	ReadOnly    bool // see gossipstate.RoleReadOnly

	Clock      time.Duration // how far its wall clock is ahead of this node's; informational only
	ClockKnown bool          // Clock is valid: this node has received a beat directly from it
}

// Transition is a change of a member's status.
type Transition struct {
	ID       peer.ID
	Name     string
	From, To string // as Member.Status; From is "" for a new member, To is "forgotten" for a removed one
	Phi      float64
	Accusers []peer.ID     // on suspicion or death: members with an active accusation, at most liveness.MaxNamed
	Timeout  time.Duration // timeout of the suspicion that starts, or that ended in death; otherwise 0
	Refuter  peer.ID       // on refutation: the peer that delivered the newer proof of life; "" if it came as a state update
	Reason   string        // human-readable evidence, such as "connection refused" or "no beat for 2.1s"
	At       time.Time
	// Initial marks a status that this node found at its start, such as a death that had been declared before. It is not a new event.
	Initial bool
}
