package gossipstate

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
)

// AccessPrefix is the prefix of the keys on Members in which a network's authorities publish the access list: which peers are members,
// and which may write which keys. Such keys have no effect in the namespace of any other owner.
const AccessPrefix = "access/"

// The kinds of key under AccessPrefix.
const (
	memberPrefix = AccessPrefix + "member/" // followed by an owner; the value is its Role
	forgetPrefix = AccessPrefix + "forget/" // followed by an owner; the value is the last forgotten generation, 8 bytes
	writePrefix  = AccessPrefix + "write/"  // followed by a key prefix; the value is its writers, 32 bytes each, ascending

	retiredPrefix = AccessPrefix + "retired/" // followed by an owner whose adopted keys stay; the value is its name
)

// Role is the level of access that an authority grants.
type Role string

const (
	// RoleMember may take part in the network. An unknown role is treated as RoleMember.
	RoleMember Role = "member"
	// RoleAuthority may take part, and its own access list is merged into the network's.
	RoleAuthority Role = "authority"
	// RoleReadOnly may read everything and describe itself on Members. The other members ignore its keys on all other
	// topics, its accusations and its confirmations, and refuse its queries and its requests to the voters.
	RoleReadOnly Role = "read-only"
	// RoleReader describes a node that reads the published topics without being a member. It cannot be granted.
	RoleReader Role = "reader"
)

// Access is the access list of a network: the merged view of its authorities' keys under AccessPrefix. For each key, the entry with the
// highest clock wins. A tie goes to a tombstone, and then to the largest value, so copying an entry with its clock changes nothing. An
// Access depends only on the state and the configured authorities. It is immutable and safe for concurrent use.
type Access struct {
	ranks     map[ID]int        // authorities: 0 if configured, otherwise one more than the rank of the appointing authority
	held      int               // authorities whose copy is held
	entries   map[string]Record // the winning entry of each key, including tombstones
	granted   map[ID]Role       // RoleMember or RoleReadOnly
	forgotten map[ID]Generation
	retired   map[ID]string
	writers   *Writers
	invites   map[ID]Invite
	names     map[string]nameEntry // those in force, by key
	nameOf    map[ID]nameEntry     // the same, by assignee

	published    []string // sorted
	keepPrefixes []string // of the entries under keepPrefix, sorted

	byTopic map[string]*Access // see On
}

// Access reads the access list from s, which must be the state of Members. roots are the configured authorities. An authority that they
// appoint may appoint further ones. An authority that is fewer appointments away from a root outranks those that are further away.
func (s *State) Access(roots []ID) *Access {
	a := &Access{ranks: map[ID]int{}, entries: map[string]Record{}}
	for rank, next := 0, roots; len(next) > 0; rank++ {
		for _, id := range next {
			a.ranks[id] = rank
		}
		for _, id := range next {
			a.add(s, id)
		}
		next = a.named()
	}
	a.readEntries()
	return a
}

// readEntries derives the rules from the winning entries.
func (a *Access) readEntries() {
	a.granted, a.forgotten, a.retired = map[ID]Role{}, map[ID]Generation{}, map[ID]string{}
	rules := map[string][]ID{}
	for key, r := range a.entries {
		if r.Live() {
			a.read(key, r.Entry.Value, rules)
		}
	}
	readOnly := map[ID]bool{}
	for id := range a.granted {
		if a.Role(id) == RoleReadOnly {
			readOnly[id] = true
		}
	}
	a.writers = newWriters(rules, readOnly)
	slices.Sort(a.keepPrefixes)
	slices.Sort(a.published)
	a.readInvites()
	a.readNames()
	a.readTopicRules(rules)
}

// add merges the list of one authority.
func (a *Access) add(s *State, authority ID) {
	c := s.owners[authority]
	if c == nil {
		return
	}
	a.held++
	c.tree.each(func(e *Entry) bool {
		if r := (Record{authority, e}); strings.HasPrefix(e.Key, AccessPrefix) && r.outweighs(a.entries[e.Key]) {
			a.entries[e.Key] = r
		}
		return true
	})
}

// outweighs reports whether r wins over other, an entry under the same key of the access list.
func (r Record) outweighs(other Record) bool {
	if other.Entry == nil {
		return true
	}
	stands := func(e *Entry) int {
		if e.Tombstone {
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(r.Entry.Clock, other.Entry.Clock), stands(r.Entry)-stands(other.Entry),
		bytes.Compare(r.Entry.Value, other.Entry.Value), r.Owner.Compare(other.Owner)) > 0
}

// named returns the authorities that the list names so far and that have no rank yet.
func (a *Access) named() []ID {
	var all []ID
	for key, r := range a.entries {
		if id, ok := ownerIn(key, memberPrefix); ok && r.Live() && Role(r.Entry.Value) == RoleAuthority {
			if _, ranked := a.ranks[id]; !ranked {
				all = append(all, id)
			}
		}
	}
	return all
}

// read applies one live entry. A malformed entry grants nothing.
func (a *Access) read(key string, value []byte, rules map[string][]ID) {
	if id, ok := ownerIn(key, memberPrefix); ok {
		if a.granted[id] = RoleMember; Role(value) == RoleReadOnly {
			a.granted[id] = RoleReadOnly
		}
	}
	if id, ok := ownerIn(key, forgetPrefix); ok && len(value) == 8 {
		a.forgotten[id] = Generation(binary.BigEndian.Uint64(value))
	}
	if id, ok := ownerIn(key, retiredPrefix); ok {
		a.retired[id] = string(value)
	}
	if prefix, ok := strings.CutPrefix(key, writePrefix); ok {
		rules[prefix] = parseOwners(value)
	}
	if topic, ok := topicIn(key); ok {
		a.published = append(a.published, topic)
	}
	if prefix, ok := strings.CutPrefix(key, keepPrefix); ok {
		a.keepPrefixes = append(a.keepPrefixes, prefix)
	}
}

// ownerIn parses the owner ID that follows prefix in key.
func ownerIn(key, prefix string) (id ID, ok bool) {
	digits, ok := strings.CutPrefix(key, prefix)
	if !ok || len(digits) != 2*len(id) || strings.ToLower(digits) != digits {
		return ID{}, false
	}
	_, err := hex.Decode(id[:], []byte(digits))
	return id, err == nil
}

func keyOf(prefix string, owner ID) string { return prefix + hex.EncodeToString(owner[:]) }

// Held reports whether the list of at least one authority is available. Until then, no peer is known to be a member.
func (a *Access) Held() bool { return a.held > 0 }

// Empty reports whether the list has no entry. Every authority lists at least itself, so none of their lists has arrived then.
func (a *Access) Empty() bool { return len(a.entries) == 0 }

// Authority reports whether owner is an authority.
func (a *Access) Authority(owner ID) bool {
	_, is := a.ranks[owner]
	return is
}

// Member reports whether owner may take part in the network. Authorities are members.
func (a *Access) Member(owner ID) bool { return a.Role(owner) != "" }

// Role returns the role of owner, or "" if it is not a member.
func (a *Access) Role(owner ID) Role {
	if a.Authority(owner) {
		return RoleAuthority
	}
	return a.granted[owner]
}

// isReadOnly reports whether owner has RoleReadOnly. a may be nil, as in a non-private network.
func (a *Access) ReadOnly(owner ID) bool { return a != nil && a.writers.isReadOnly(owner) }

// Forgotten reports whether the state that owner signed in generation g has been forgotten.
func (a *Access) Forgotten(owner ID, g Generation) bool { return g <= a.forgotten[owner] }

// Retired reports whether owner was once removed by Retire. Adopted copies of its writes then stay, whatever its present rights.
func (a *Access) Retired(owner ID) bool {
	_, is := a.retired[owner]
	return is
}

// Writers returns the write rules for shared keys. Nil means that every member may write every shared key.
func (a *Access) Writers() *Writers { return a.writers }

// Authorities returns the network's authorities: the configured ones first, then sorted by owner.
func (a *Access) Authorities() []ID {
	return slices.SortedFunc(maps.Keys(a.ranks), func(x, y ID) int {
		return cmp.Or(cmp.Compare(a.ranks[x], a.ranks[y]), x.Compare(y))
	})
}

// Rule is one line of an access list.
type Rule struct {
	Kind       RuleKind
	Owner      ID         // the owner that the rule applies to; zero for RuleWrite and RulePublish
	Role       Role       // for RuleMember
	Generation Generation // for RuleForget: the last forgotten generation
	Name       string     // for RuleMember: the name that belongs to the owner; for RuleRetired: the name that it had
	Prefix     string     // for RuleWrite: the prefix of the shared keys
	Writers    []ID       // for RuleWrite: the only owners that may write those keys, ascending
	By         ID         // an authority that published the rule; zero for the rule of a configured authority
	Written    uint64     // Unix ms, as claimed by that authority
	Ephemeral  bool       // for RuleMember: the member is retired after it has gone
	Revoked    bool       // for RuleRetired: the owner was revoked, and only its keys were kept
	Topic      string     // for RulePublish, and for a RuleWrite whose Prefix is a TopicRule
}

// RuleKind is the type of a Rule.
type RuleKind string

const (
	RuleTakesPart RuleKind = "member"
	RuleWrite     RuleKind = "write"
	RuleForget    RuleKind = "forget"
	RuleRetired   RuleKind = "retired"
	RulePublish   RuleKind = "publish"
)

// Rules returns all rules of the list, sorted by kind and then by owner, prefix or topic.
func (a *Access) Rules() []Rule {
	var all []Rule
	for id := range a.ranks {
		if !a.entries[keyOf(memberPrefix, id)].Live() {
			all = append(all, Rule{Kind: RuleTakesPart, Owner: id, Role: RoleAuthority})
		}
	}
	for key, r := range a.entries {
		if !r.Live() {
			continue
		}
		rule := Rule{By: r.Owner, Written: r.Entry.Written}
		if id, ok := ownerIn(key, memberPrefix); ok {
			rule.Kind, rule.Owner, rule.Role, rule.Name = RuleTakesPart, id, a.Role(id), a.nameOf[id].name
			_, rule.Ephemeral = a.Ephemeral(id)
		} else if id, ok := ownerIn(key, forgetPrefix); ok {
			rule.Kind, rule.Owner, rule.Generation = RuleForget, id, a.forgotten[id]
		} else if id, ok := ownerIn(key, retiredPrefix); ok {
			rule.Kind, rule.Owner, rule.Name = RuleRetired, id, a.retired[id]
			rule.Revoked = a.Distrusted(id)
		} else if prefix, ok := strings.CutPrefix(key, writePrefix); ok {
			rule.Kind, rule.Prefix, rule.Writers = RuleWrite, prefix, a.writers.rules[prefix]
			rule.Topic, _ = RuledTopic(prefix)
		} else if topic, ok := topicIn(key); ok {
			rule.Kind, rule.Topic = RulePublish, topic
		} else {
			continue // an invite, a name or the log, or of a later version
		}
		all = append(all, rule)
	}
	slices.SortFunc(all, func(x, y Rule) int {
		return cmp.Or(cmp.Compare(x.Kind, y.Kind), x.Owner.Compare(y.Owner), cmp.Compare(x.Prefix, y.Prefix),
			cmp.Compare(x.Topic, y.Topic))
	})
	return all
}

// revokes reports whether a tombstone of self on Members overrides a live entry on another owner's access list. Without it a peer
// that was revoked would be back. The list is not known here, so the entries of all owners count, not those of authorities alone.
func (s *State) revokes(self ID, e *Entry) bool {
	if s.cfg.Domain.Topic != Members || !strings.HasPrefix(e.Key, AccessPrefix) {
		return false
	}
	for owner := range s.owners {
		if r := s.GetOwned(owner, e.Key); r.Live() && owner != self && r.Entry.Clock <= e.Clock {
			return true
		}
	}
	return false
}
