package gossipstate

// This file holds the invites of an access list.

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
)

const (
	invitePrefix    = AccessPrefix + "invite/"    // followed by an invite's key, and for each use by a slash and an owner
	ephemeralPrefix = AccessPrefix + "ephemeral/" // followed by an owner; the value is the key of its invite

	inviteLen       = 32 + 32 + 8 + 4 + 1
	inviteEphemeral = 1
	inviteRevoked   = 2
	inviteReadOnly  = 4
	useMayReturn    = "may-return"
)

// Invite lets the holders of a private key become members. Package invite has the token that carries that key.
type Invite struct {
	Key       ID     // the public key
	Issuer    ID     // the only authority that redeems it, so that two cannot both grant the last use
	Root      ID     // the first authority that the token names
	Expires   uint64 // Unix ms, by the issuer's clock
	Uses      int
	Used      int  // ignored by PutInvite
	Ephemeral bool // its members are retired after they have gone
	Revoked   bool // also true if Issuer or Root is no longer an authority

	Name     string // that its member gets, or ""; at most 64 bytes
	ReadOnly bool   // its members get RoleReadOnly
}

// InviteStatus indicates whether an invite can be used.
type InviteStatus string

// The statuses of an invite.
const (
	InviteOpen    InviteStatus = "open"
	InviteExpired InviteStatus = "expired"
	InviteSpent   InviteStatus = "spent"
	InviteRevoked InviteStatus = "revoked"
)

// Status returns the status at now, in Unix ms.
func (i Invite) Status(now uint64) InviteStatus {
	switch {
	case i.Revoked:
		return InviteRevoked
	case i.Used >= i.Uses:
		return InviteSpent
	case now >= i.Expires:
		return InviteExpired
	}
	return InviteOpen
}

// Role returns the role that the invite's members get.
func (i Invite) Role() Role {
	if i.ReadOnly {
		return RoleReadOnly
	}
	return RoleMember
}

func usePrefix(invite ID) string { return keyOf(invitePrefix, invite) + "/" }

// readInvites decodes the invites and counts their uses.
func (a *Access) readInvites() {
	a.invites = map[ID]Invite{}
	used := map[string]int{}
	for key, r := range a.entries {
		if !r.Live() || !strings.HasPrefix(key, invitePrefix) {
			continue
		}
		used[key[:strings.LastIndexByte(key, '/')+1]]++
		if id, ok := ownerIn(key, invitePrefix); ok && len(r.Entry.Value) >= inviteLen {
			v := r.Entry.Value
			a.invites[id] = Invite{
				Key: id, Issuer: ID(v), Root: ID(v[32:]), Expires: binary.BigEndian.Uint64(v[64:]), Uses: int(binary.BigEndian.Uint32(v[72:])),
				Ephemeral: v[76]&inviteEphemeral != 0, Revoked: v[76]&inviteRevoked != 0 || !a.Authority(ID(v)) || !a.Authority(ID(v[32:])),
				Name: inviteName(v[inviteLen:]), ReadOnly: v[76]&inviteReadOnly != 0,
			}
		}
	}
	for id, i := range a.invites {
		i.Used = used[usePrefix(id)] + a.pastUses(id)
		a.invites[id] = i
	}
}

// inviteName decodes the end of an invite's value: a length and a name.
func inviteName(rest []byte) string {
	if len(rest) == 0 || int(rest[0]) >= len(rest) {
		return ""
	}
	return string(rest[1:][:rest[0]])
}

// Invite returns the invite with the given key.
func (a *Access) Invite(key ID) (i Invite, ok bool) {
	i, ok = a.invites[key]
	return i, ok
}

// Invites returns all invites in the order in which they expire.
func (a *Access) Invites() []Invite {
	return slices.SortedFunc(maps.Values(a.invites), func(x, y Invite) int {
		return cmp.Or(cmp.Compare(x.Expires, y.Expires), x.Key.Compare(y.Key))
	})
}

// PutInvite adds or replaces an invite, and reserves its name if that is free.
func (a *Access) PutInvite(i Invite) []Mutation {
	var flags byte
	if i.Ephemeral {
		flags |= inviteEphemeral
	}
	if i.Revoked {
		flags |= inviteRevoked
	}
	if i.ReadOnly {
		flags |= inviteReadOnly
	}
	value := binary.BigEndian.AppendUint64(slices.Concat(i.Issuer[:], i.Root[:]), i.Expires)
	value = append(binary.BigEndian.AppendUint32(value, uint32(i.Uses)), flags)
	if validName(i.Name) {
		value = append(append(value, byte(len(i.Name))), i.Name...)
	}
	edit := []Mutation{a.put(keyOf(invitePrefix, i.Key), value)}
	if i.Revoked {
		return append(edit, a.freeName(i.Key)...)
	}
	return append(edit, a.giveName(i, nameReserved, i.Key)...)
}

// DropInvite removes an invite and the record of its uses. Its members stay.
func (a *Access) DropInvite(key ID) (edit []Mutation) {
	prefix := keyOf(invitePrefix, key)
	for _, k := range slices.Sorted(maps.Keys(a.entries)) {
		if strings.HasPrefix(k, prefix) && a.entries[k].Live() {
			edit = append(edit, a.drop(k))
		}
	}
	return edit
}

// Redeem grants owner membership by one of a's invites at now, in Unix ms. Any status but InviteOpen is a refusal. A member takes no
// use, and an owner that has used the invite and lost its membership is refused, except after AllowReturn.
func (a *Access) Redeem(i Invite, owner ID, now uint64) ([]Mutation, InviteStatus) {
	key := keyOf(usePrefix(i.Key), owner)
	switch use := a.entries[key]; {
	case a.Member(owner):
		return nil, InviteOpen
	case use.Live() && string(use.Entry.Value) != useMayReturn:
		return nil, InviteRevoked
	case use.Live():
		i.Used--
	}
	if status := i.Status(now); status != InviteOpen {
		return nil, status
	}
	edit := append(a.Grant(owner, i.Role()), a.put(key, []byte("used")))
	if i.Ephemeral {
		mark := keyOf(ephemeralPrefix, owner)
		edit = append(slices.DeleteFunc(edit, func(m Mutation) bool { return m.Key == mark }), a.put(mark, i.Key[:]))
	}
	return append(edit, a.giveName(i, nameFixed, owner)...), InviteOpen
}

// AllowReturn lets owner, which was retired only for its absence, use an invite again.
func (a *Access) AllowReturn(invite, owner ID) []Mutation {
	if key := keyOf(usePrefix(invite), owner); a.entries[key].Live() {
		return append(a.foldUses(), a.put(key, []byte(useMayReturn)))
	}
	return nil
}

// Ephemeral reports whether owner is a member by an ephemeral invite, and returns the key of that invite.
func (a *Access) Ephemeral(owner ID) (invite ID, ok bool) {
	r := a.entries[keyOf(ephemeralPrefix, owner)]
	if !r.Live() || len(r.Entry.Value) != len(invite) || !a.Member(owner) || a.Authority(owner) {
		return ID{}, false
	}
	return ID(r.Entry.Value), true
}

// dropEphemeral removes the mark of an ephemeral member, if owner has one.
func (a *Access) dropEphemeral(owner ID) []Mutation { return a.dropLive(keyOf(ephemeralPrefix, owner)) }
