package gossipstate

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// This file describes former members, and ends the invites that would readmit a revoked one.

// FormerMember is what the list still records of a member that was removed.
type FormerMember struct {
	Name    string // "" if it is no longer known
	Removed uint64 // Unix ms, as claimed by an authority
	Revoked bool   // otherwise it was retired
}

// String returns a sentence such as: the member "shop" was revoked at 2026-01-02T15:04:05Z.
func (f FormerMember) String() string {
	who, how := "this member", "retired"
	if f.Name != "" {
		who = fmt.Sprintf("the member %.64q", f.Name)
	}
	if f.Revoked {
		how = "revoked"
	}
	return fmt.Sprintf("%s was %s at %s", who, how, time.UnixMilli(int64(f.Removed)).UTC().Format(time.RFC3339))
}

// Former describes owner if the list records it as revoked or retired, and it is not a member now. The entry of a revocation is
// served to readers and so has no name; that comes from the log, which is also closer to the time than a copied entry.
func (a *Access) Former(owner ID) (f FormerMember, ok bool) {
	record := a.entries[keyOf(retiredPrefix, owner)]
	if f.Revoked = a.Distrusted(owner); f.Revoked {
		record = a.entries[keyOf(revokedPrefix, owner)]
	}
	if !record.Live() || a.Member(owner) {
		return FormerMember{}, false
	}
	f.Name, f.Removed = a.retired[owner], record.Entry.Written
	for _, e := range a.Log() {
		if e.Member != owner {
			continue
		}
		f.Name = cmp.Or(e.Name, f.Name)
		if e.Action == "revoke" || e.Action == "retire" {
			f.Removed = e.Time
		}
	}
	return f, true
}

// LeaveOut records that owner was a member before the network became private, and must stay out. Its keys stay, as after Retire.
func (a *Access) LeaveOut(owner ID, name string) []Mutation {
	return append(a.Distrust(owner), a.put(keyOf(retiredPrefix, owner), []byte(name)))
}

// InvitesUsedBy returns the invites that owner has used and that have a use left, expired or not. The machine has their tokens,
// so it could join again under a new identity.
func (a *Access) InvitesUsedBy(owner ID) []Invite {
	return slices.DeleteFunc(a.Invites(), func(i Invite) bool {
		used := a.entries[keyOf(usePrefix(i.Key), owner)].Live()
		return !used || !a.mayAdmit(i, owner)
	})
}

// mayAdmit reports whether i could admit the machine of owner before it expires.
func (a *Access) mayAdmit(i Invite, owner ID) bool {
	if use := a.entries[keyOf(usePrefix(i.Key), owner)]; use.Live() && string(use.Entry.Value) == useMayReturn {
		i.Used-- // see Redeem
	}
	return i.Status(0) == InviteOpen
}

// RevokeInvitesOf revokes the InvitesUsedBy owner. Commit it together with Revoke or Distrust.
func (a *Access) RevokeInvitesOf(owner ID) (edit []Mutation) {
	for _, i := range a.InvitesUsedBy(owner) {
		i.Revoked = true
		edit = append(edit, a.PutInvite(i)...)
	}
	return edit
}
