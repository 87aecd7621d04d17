package gossipstate

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// listWith returns the list of the authority ID{1}, in which the given owners are members.
func listWith(members ...ID) *Access {
	a := New(Config{}).Access([]ID{{1}})
	for _, id := range members {
		a = a.With(a.Grant(id, RoleMember))
	}
	return a
}

func withNames(a *Access, claims ...NameClaim) *Access { return a.With(a.AssignNames(claims, 0)) }

func holderOf(a *Access, name string) ID {
	holder, _ := a.NameHolder(name)
	return holder
}

func TestANameStaysWithItsFirstHolderUntilThatIsRetired(t *testing.T) {
	first, late := NameClaim{ID{3}, "db", 5, false}, NameClaim{ID{2}, "DB", 1, true}
	a := withNames(listWith(first.Owner, late.Owner), first)
	require.Empty(t, a.AssignNames([]NameClaim{late, first}, 0))
	require.Empty(t, a.AssignNames([]NameClaim{late}, 0), "the holder's state may have been forgotten")
	require.Equal(t, first.Owner, holderOf(a, "Db"))

	edit, err := a.Retire(ID{1}, first.Owner, "db")
	require.NoError(t, err)
	require.Equal(t, late.Owner, holderOf(withNames(a.With(edit), first, late), "db"))
}

func TestAFreeNameGoesToARunningMember(t *testing.T) {
	a := withNames(listWith(ID{2}, ID{3}), NameClaim{ID{2}, "db", 1, false}, NameClaim{ID{3}, "db", 2, true})
	require.Equal(t, ID{3}, holderOf(a, "db"))
}

func TestRenamedMemberReleasesItsOldName(t *testing.T) {
	a := withNames(listWith(ID{2}), NameClaim{ID{2}, "old", 1, true})
	a = withNames(a, NameClaim{ID{2}, "new", 2, true})
	require.Equal(t, []ID{{}, {2}}, []ID{holderOf(a, "old"), holderOf(a, "new")})
	require.Empty(t, a.AssignNames([]NameClaim{{ID{2}, "old", 1, true}}, 0), "an authority with an outdated view changes nothing")
}

func TestInvalidNamesAndNonMembersAreNotRecorded(t *testing.T) {
	claims := []NameClaim{{Owner: ID{2}, Name: "\xff"}, {Owner: ID{3}}, {Owner: ID{4}, Name: "db"}}
	require.Empty(t, listWith(ID{2}, ID{3}).AssignNames(claims, 0))
}

func TestAnInviteReservesAndFixesItsName(t *testing.T) {
	i := Invite{Key: ID{9}, Issuer: ID{1}, Root: ID{1}, Expires: 100, Uses: 1, Name: "db"}
	a := listWith(ID{2})
	a = a.With(a.PutInvite(i))
	require.Equal(t, []Invite{i}, a.Invites())
	other := []NameClaim{{ID{2}, "db", 1, true}}
	require.Empty(t, a.AssignNames(other, 99))
	require.Equal(t, ID{2}, holderOf(a.With(a.AssignNames(other, 100)), "db"), "the invite has expired")

	edit, status := a.Redeem(i, ID{3}, 99)
	require.Equal(t, InviteOpen, status)
	a = withNames(a.With(edit), other[0], NameClaim{ID{3}, "host", 1, true})
	require.Equal(t, "db", a.FixedName(ID{3}))
	require.Equal(t, []ID{{3}, {}}, []ID{holderOf(a, "db"), holderOf(a, "host")})
}

func TestTheEncodingOfAName(t *testing.T) {
	edit := listWith(ID{2}).AssignNames([]NameClaim{{ID{2}, "Db", 5, true}}, 0)
	require.Equal(t, "access/name/db", edit[0].Key)
	require.Equal(t, "00"+"fffffffffffffffa"+"02"+strings.Repeat("00", 31)+"4462", hex.EncodeToString(edit[0].Value))
}
