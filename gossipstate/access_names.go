package gossipstate

// This file holds the entries of the access list that give each name to one member.

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/p2pnode/p2pnode/gossipstate/charset"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	namePrefix = AccessPrefix + "name/" // followed by a name in lower case; the value is an encoded nameEntry

	nameHeaderLen = 1 + 8 + 32
	maxNameLen    = 64 // bytes

	// nameRoom is the size of the list from which no more names are recorded, so that they cannot keep members out.
	nameRoom = wire.MaxEntries * 7 / 8
)

// nameKind says how a name was given. Between the concurrent entries of two authorities the higher kind wins.
type nameKind byte

const (
	nameClaimed  nameKind = iota // the member has published it
	nameReserved                 // an invite will give it
	nameFixed                    // an invite has given it
)

// nameEntry gives a name to its assignee.
type nameEntry struct {
	kind       nameKind
	generation Generation // in which the assignee published a claimed name
	assignee   ID         // a member, or the key of an invite
	name       string
}

func nameKey(name string) string { return namePrefix + charset.Lower(name) }

func validName(name string) bool {
	return name != "" && len(name) <= maxNameLen && utf8.ValidString(name)
}

// encode inverts the generation, so that the older of two concurrent claims has the larger value and wins.
func (e nameEntry) encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{byte(e.kind)}, ^uint64(e.generation))
	return append(append(b, e.assignee[:]...), e.name...)
}

func parseNameEntry(key string, v []byte) (e nameEntry, ok bool) {
	if len(v) < nameHeaderLen {
		return e, false
	}
	e = nameEntry{nameKind(v[0]), Generation(^binary.BigEndian.Uint64(v[1:])), ID(v[9:]), string(v[nameHeaderLen:])}
	return e, validName(e.name) && key == nameKey(e.name)
}

// readNames indexes the names whose assignee is a member or a usable invite.
func (a *Access) readNames() {
	a.names, a.nameOf = map[string]nameEntry{}, map[ID]nameEntry{}
	for _, key := range a.liveKeys(namePrefix) {
		e, ok := parseNameEntry(key, a.entries[key].Entry.Value)
		if !ok || !a.mayHold(e) {
			continue
		}
		if other, has := a.nameOf[e.assignee]; has && other.kind >= e.kind { // an assignee has one name
			continue
		}
		a.names[key], a.nameOf[e.assignee] = e, e
	}
}

func (a *Access) mayHold(e nameEntry) bool {
	if e.kind != nameReserved {
		return a.Member(e.assignee)
	}
	i, listed := a.invites[e.assignee]
	return listed && i.Status(0) == InviteOpen
}

// liveKeys returns the keys under prefix that have a value, sorted.
func (a *Access) liveKeys(prefix string) (keys []string) {
	for key, r := range a.entries {
		if r.Live() && strings.HasPrefix(key, prefix) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// NameHolder returns the member that a name belongs to, or the key of the invite that has reserved it. Names are compared
// without regard to case.
func (a *Access) NameHolder(name string) (assignee ID, held bool) {
	e, held := a.names[nameKey(name)]
	return e.assignee, held
}

// FixedName returns the name that owner's invite gave it, or "". It replaces the name that owner publishes.
func (a *Access) FixedName(owner ID) string {
	if e := a.nameOf[owner]; e.kind == nameFixed {
		return e.name
	}
	return ""
}

// NameClaim is the name that a member publishes.
type NameClaim struct {
	Owner      ID
	Name       string
	Generation Generation
	Running    bool
}

// AssignNames returns the mutations that give each free name to a member that publishes it: a running one, and among those
// the one that was admitted first. They also free the names of former members, of members that have taken another name,
// and of invites that are no longer open at now, in Unix ms.
func (a *Access) AssignNames(claims []NameClaim, now uint64) (edit []Mutation) {
	next := a.keptNames(claims, now)
	named := map[ID]bool{}
	for _, e := range next {
		named[e.assignee] = true
	}
	room := nameRoom - len(a.liveKeys(AccessPrefix))
	for _, c := range slices.SortedFunc(slices.Values(claims), a.compareClaims) {
		key := nameKey(c.Name)
		_, taken := next[key]
		switch {
		case taken, named[c.Owner]:
		case !validName(c.Name), !a.Member(c.Owner):
		case room > 0:
			next[key] = nameEntry{nameClaimed, c.Generation, c.Owner, c.Name}
			edit = append(edit, a.put(key, next[key].encode()))
			room--
		}
	}
	for _, key := range a.liveKeys(namePrefix) {
		if _, stays := next[key]; !stays {
			edit = append(edit, a.drop(key))
		}
	}
	return edit
}

// keptNames returns the entries that stay in force, by key.
func (a *Access) keptNames(claims []NameClaim, now uint64) map[string]nameEntry {
	kept := maps.Clone(a.names)
	maps.DeleteFunc(kept, func(_ string, e nameEntry) bool {
		return e.kind == nameReserved && a.invites[e.assignee].Status(now) != InviteOpen
	})
	for _, c := range claims {
		e, has := a.nameOf[c.Owner]
		if !has || e.kind != nameClaimed || c.Generation < e.generation { // another authority may have seen a later name
			continue
		}
		if c.Name != "" && nameKey(c.Name) != nameKey(e.name) {
			delete(kept, nameKey(e.name))
		}
	}
	return kept
}

func (a *Access) compareClaims(x, y NameClaim) int {
	switch {
	case x.Running && !y.Running:
		return -1
	case y.Running && !x.Running:
		return 1
	}
	admitted := func(owner ID) uint64 {
		if r := a.entries[keyOf(memberPrefix, owner)]; r.Live() {
			return r.Entry.Written
		}
		return 0
	}
	return cmp.Or(cmp.Compare(admitted(x.Owner), admitted(y.Owner)), x.Owner.Compare(y.Owner))
}

// giveName gives the name of invite i, if it has one, to assignee, unless it belongs to another.
func (a *Access) giveName(i Invite, kind nameKind, assignee ID) []Mutation {
	if other, held := a.NameHolder(i.Name); !validName(i.Name) || (held && other != i.Key) {
		return nil
	}
	return []Mutation{a.put(nameKey(i.Name), nameEntry{kind: kind, assignee: assignee, name: i.Name}.encode())}
}

// freeName removes the entry of owner's name, if it has one.
func (a *Access) freeName(owner ID) []Mutation {
	if e, has := a.nameOf[owner]; has {
		return a.dropLive(nameKey(e.name))
	}
	return nil
}
