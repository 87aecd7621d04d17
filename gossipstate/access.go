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

// AccessPrefix starts the keys on Members by which the authorities of a network say who takes part and who writes what. In the
// namespace of anybody else they mean nothing.
const AccessPrefix = "access/"

// What follows AccessPrefix.
const (
	memberPrefix = AccessPrefix + "member/" // and an owner: its Role
	forgetPrefix = AccessPrefix + "forget/" // and an owner: the generation up to which it is forgotten, 8 bytes
	writePrefix  = AccessPrefix + "write/"  // and a prefix of shared keys: the owners that may write them, 32 bytes each, rising
)

// Role is what an authority grants.
type Role string

const (
	// RoleMember may take part. So may whoever is granted something that is not known here.
	RoleMember Role = "member"
	// RoleAuthority may take part, and its own list counts too.
	RoleAuthority Role = "authority"
)

// Access is the access list of a network: the merged view of its authorities' keys under AccessPrefix. Of the entries under one
// key the one with the highest clock counts; among equals a tombstone, then the largest value. So whoever copies an entry with
// its clock changes nothing. It is a function of the state and of the authorities that the configuration names. It never
// changes, and may be used concurrently.
type Access struct {
	ranks     map[ID]int        // authorities: 0 those of the configuration, else one more than who named them
	held      int               // authorities whose copy is held
	entries   map[string]Record // what counts under each key, tombstones included
	granted   map[ID]bool
	forgotten map[ID]Generation
	writers   *Writers
}

// Access reads the access list from s, which must be of Members. roots are the authorities that the configuration names.
// Whom they name as an authority is one too, and so on: who is nearer to the configuration decides about who is further.
func (s *State) Access(roots []ID) *Access {
	a := &Access{ranks: map[ID]int{}, entries: map[string]Record{}, granted: map[ID]bool{}, forgotten: map[ID]Generation{}}
	for rank, next := 0, roots; len(next) > 0; rank++ {
		for _, id := range next {
			a.ranks[id] = rank
		}
		for _, id := range next {
			a.add(s, id)
		}
		next = a.named()
	}
	rules := map[string][]ID{}
	for key, r := range a.entries {
		if r.Live() {
			a.read(key, r.Entry.Value, rules)
		}
	}
	a.writers = newWriters(rules)
	return a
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

// outweighs is the order of the entries under one key of the access list.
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

// named are the authorities that the list names so far and that have no rank yet.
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

// read takes in what one live entry says. One that is malformed grants nothing.
func (a *Access) read(key string, value []byte, rules map[string][]ID) {
	if id, ok := ownerIn(key, memberPrefix); ok {
		a.granted[id] = true
	}
	if id, ok := ownerIn(key, forgetPrefix); ok && len(value) == 8 {
		a.forgotten[id] = Generation(binary.BigEndian.Uint64(value))
	}
	if prefix, ok := strings.CutPrefix(key, writePrefix); ok {
		rules[prefix] = parseOwners(value)
	}
}

// ownerIn is the owner that a key names behind prefix.
func ownerIn(key, prefix string) (id ID, ok bool) {
	digits, ok := strings.CutPrefix(key, prefix)
	if !ok || len(digits) != 2*len(id) || strings.ToLower(digits) != digits {
		return ID{}, false
	}
	_, err := hex.Decode(id[:], []byte(digits))
	return id, err == nil
}

func keyOf(prefix string, owner ID) string { return prefix + hex.EncodeToString(owner[:]) }

// Held says whether the list of at least one authority is held. Until then nobody is known to be a member.
func (a *Access) Held() bool { return a.held > 0 }

// Authority says whether owner is an authority.
func (a *Access) Authority(owner ID) bool {
	_, is := a.ranks[owner]
	return is
}

// Member says whether owner may take part. Authorities may.
func (a *Access) Member(owner ID) bool { return a.Role(owner) != "" }

// Role is what owner may do; "" when it may not take part.
func (a *Access) Role(owner ID) Role {
	switch {
	case a.Authority(owner):
		return RoleAuthority
	case a.granted[owner]:
		return RoleMember
	default:
		return ""
	}
}

// Forgotten says whether what owner signed in that generation is forgotten.
func (a *Access) Forgotten(owner ID, g Generation) bool { return g <= a.forgotten[owner] }

// Writers says who may write which shared keys; nil: every member all of them.
func (a *Access) Writers() *Writers { return a.writers }

// Authorities are those of the network, the configured ones first, then by owner.
func (a *Access) Authorities() []ID {
	return slices.SortedFunc(maps.Keys(a.ranks), func(x, y ID) int {
		return cmp.Or(cmp.Compare(a.ranks[x], a.ranks[y]), x.Compare(y))
	})
}

// Rule is one line of an access list.
type Rule struct {
	Kind       RuleKind
	Owner      ID         // whom it is about; zero for RuleWrite
	Role       Role       // of RuleMember
	Generation Generation // of RuleForget: what is forgotten
	Prefix     string     // of RuleWrite: of the shared keys
	Writers    []ID       // of RuleWrite, rising; nobody else writes them
	By         ID         // an authority that says so; zero for an authority that the configuration names
	Written    uint64     // unix ms, its claim
}

// RuleKind says what a Rule tells.
type RuleKind string

const (
	RuleTakesPart RuleKind = "member"
	RuleWrite     RuleKind = "write"
	RuleForget    RuleKind = "forget"
)

// Rules are all that the list says, sorted by kind, then by owner or prefix.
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
			rule.Kind, rule.Owner, rule.Role = RuleTakesPart, id, a.Role(id)
		} else if id, ok := ownerIn(key, forgetPrefix); ok {
			rule.Kind, rule.Owner, rule.Generation = RuleForget, id, a.forgotten[id]
		} else if prefix, ok := strings.CutPrefix(key, writePrefix); ok {
			rule.Kind, rule.Prefix, rule.Writers = RuleWrite, prefix, a.writers.rules[prefix]
		} else {
			continue // of a later version
		}
		all = append(all, rule)
	}
	slices.SortFunc(all, func(x, y Rule) int {
		return cmp.Or(cmp.Compare(x.Kind, y.Kind), x.Owner.Compare(y.Owner), cmp.Compare(x.Prefix, y.Prefix))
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
