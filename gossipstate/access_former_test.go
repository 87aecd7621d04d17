package gossipstate

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAFormerMemberIsKnownByNameAndTimeUntilItIsGrantedAgain(t *testing.T) {
	by, lost := ID{1}, ID{2}
	a := withNames(listWith(lost), NameClaim{Owner: lost, Name: "laptop"})
	commit := func(at uint64, edit []Mutation, err error) {
		require.NoError(t, err)
		events := a.Events(edit)
		for i := range events {
			events[i].Time, events[i].Authority = at, by
		}
		a = a.With(append(edit, a.AppendLog(1, events)...))
	}
	describe := func(owner ID) string {
		if f, ok := a.Former(owner); ok {
			return f.String()
		}
		return ""
	}
	require.Empty(t, describe(lost))
	require.Empty(t, describe(ID{3}), "it was never a member")

	edit, err := a.Retire(by, lost, "laptop")
	commit(1000, edit, err)
	require.Equal(t, `the member "laptop" was retired at 1970-01-01T00:00:01Z`, describe(lost))
	edit, err = a.Revoke(by, lost)
	commit(2000, edit, err)
	require.Equal(t, `the member "laptop" was revoked at 1970-01-01T00:00:02Z`, describe(lost))
	commit(3000, a.Grant(lost, RoleMember), nil)
	require.Empty(t, describe(lost))
}

func TestOnlyTheInvitesThatCouldReadmitAMachineAreRevokedWithIt(t *testing.T) {
	by, machine, newIdentity := ID{1}, ID{2}, ID{3}
	for name, c := range map[string]struct {
		uses                     int
		used, mayReturn, revoked bool
	}{
		"it has a use left":            {uses: 2, used: true, revoked: true},
		"it is spent":                  {uses: 1, used: true},
		"it is spent, but for returns": {uses: 1, used: true, mayReturn: true, revoked: true},
		"the machine has not used it":  {uses: 2},
	} {
		a, key := listWith(), ID{9}
		a = a.With(a.PutInvite(Invite{Key: key, Issuer: by, Root: by, Expires: 10, Uses: c.uses}))
		if c.used {
			join, _ := a.Redeem(a.invites[key], machine, 0)
			a = a.With(join)
		}
		if c.mayReturn {
			a = a.With(a.AllowReturn(key, machine))
		}
		a = a.With(a.RevokeInvitesOf(machine))
		_, status := a.Redeem(a.invites[key], newIdentity, 0)
		require.Equal(t, c.revoked, status == InviteRevoked, name)
	}
}
