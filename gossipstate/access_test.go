package gossipstate

import (
	"crypto/ed25519"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// board is a set of owners, each with its own replica of the topic Members.
type board struct {
	ids    []ID
	states []*State
}

var boardDomain = wire.Domain{Network: "test", Topic: Members}

func newBoard(owners int) *board {
	b := &board{}
	for i := range owners {
		key := testKey(byte(i + 1))
		b.ids = append(b.ids, ID(key.Public().(ed25519.PublicKey)))
		b.states = append(b.states, New(DefaultConfig(boardDomain)))
	}
	return b
}

// write commits edit as owner i, on i's own replica.
func (b *board) write(t tester, i int, edit []Mutation) {
	t.Helper()
	if len(edit) == 0 {
		return
	}
	self := Self{ID: b.ids[i], Generation: 1, BeatAnchor: wire.Anchor{1}, BeatInterval: time.Second, BeatLength: 1}
	key := testKey(byte(i + 1))
	p, err := b.states[i].Prepare(self, edit, func(m []byte) []byte { return signOnce(byte(i+1), key, m) }, testStart, 0)
	require.NoError(t, err)
	b.states[i].Install(p)
}

// bring transfers owner i's copy from one replica to another.
func (b *board) bring(t tester, to *State, from *State, i int) {
	t.Helper()
	d, _, _ := to.Digest(b.ids[i])
	for _, u := range from.Updates(wire.Want{Owner: b.ids[i], Generation: d.Generation, Version: d.Version}, 1<<20) {
		v, err := wire.Verify(boardDomain, u)
		require.NoError(t, err)
		_, err = to.Apply(&v, ID{}, testStart)
		require.NoError(t, err)
	}
}

// edit applies f to owner i's view of the access list, and commits the resulting mutations as i.
func (b *board) edit(t tester, i int, roots []ID, f func(*Access) ([]Mutation, error)) error {
	t.Helper()
	edit, err := f(b.states[i].Access(roots))
	b.write(t, i, edit)
	return err
}

func (b *board) grant(t tester, i int, roots []ID, whom int, role Role) error {
	t.Helper()
	return b.edit(t, i, roots, func(a *Access) ([]Mutation, error) { return a.Grant(b.ids[whom], role), nil })
}

func (b *board) revoke(t tester, i int, roots []ID, whom int) error {
	t.Helper()
	return b.edit(t, i, roots, func(a *Access) ([]Mutation, error) { return a.Revoke(b.ids[i], b.ids[whom]) })
}

// sync transfers every owner's copy to every replica.
func (b *board) sync(t tester) {
	t.Helper()
	for i := range b.ids {
		for _, to := range b.states {
			b.bring(t, to, b.states[i], i)
		}
	}
}

// anyEdit makes a random change of the list as owner i, whether or not i is an authority.
func (b *board) anyEdit(t *rapid.T, i int, roots []ID) {
	whom := rapid.IntRange(0, len(b.ids)-1).Draw(t, "whom")
	prefix := rapid.SampledFrom([]string{"", "app/", "app/x"}).Draw(t, "prefix")
	what := rapid.IntRange(0, 7).Draw(t, "what")
	err := b.edit(t, i, roots, func(a *Access) ([]Mutation, error) {
		switch what {
		case 0, 1:
			return a.Grant(b.ids[whom], RoleMember), nil
		case 2:
			return a.Grant(b.ids[whom], RoleAuthority), nil
		case 3:
			return a.Revoke(b.ids[i], b.ids[whom])
		case 4:
			return a.Forget(b.ids[whom], Generation(rapid.IntRange(1, 3).Draw(t, "generation"))), nil
		case 5:
			return a.AllowWrite(b.ids[whom], prefix), nil
		case 6:
			return a.DenyWrite(b.ids[whom], prefix)
		default:
			return a.OpenWrite(prefix)
		}
	})
	if err != nil && !errors.Is(err, ErrNotFound) && !errors.Is(err, ErrOutranked) {
		require.NoError(t, err)
	}
}

func TestAccessListDoesNotDependOnArrivalOrder(t *testing.T) {
	checkMany(t, 1000, func(t *rapid.T) {
		b := newBoard(5)
		roots := b.ids[:rapid.IntRange(1, 2).Draw(t, "roots")]
		for range rapid.IntRange(1, 25).Draw(t, "steps") {
			i := rapid.IntRange(0, 4).Draw(t, "owner")
			if rapid.Bool().Draw(t, "hears") {
				b.bring(t, b.states[i], b.states[rapid.IntRange(0, 4).Draw(t, "from")], rapid.IntRange(0, 4).Draw(t, "of"))
			} else {
				b.anyEdit(t, i, roots)
			}
		}
		// Fresh replicas get the same list in any order of arrival, without having seen the earlier versions.
		var lists []*Access
		for range 2 {
			fresh := New(DefaultConfig(boardDomain))
			for _, i := range rapid.Permutation([]int{0, 1, 2, 3, 4}).Draw(t, "order") {
				b.bring(t, fresh, b.states[i], i)
			}
			lists = append(lists, fresh.Access(roots))
		}
		b.sync(t)
		lists = append(lists, b.states[rapid.IntRange(0, 4).Draw(t, "old")].Access(roots))
		for _, a := range lists[1:] {
			require.Equal(t, lists[0].Rules(), a.Rules())
			require.Equal(t, lists[0].Authorities(), a.Authorities())
		}
		b.requireAgreeable(t, roots)
	})
}

// requireAgreeable applies Agree for each authority until none has anything to write. It checks that this terminates,
// that it changes no member or writer, and that each authority's list alone then gives the merged list.
func (b *board) requireAgreeable(t *rapid.T, roots []ID) {
	before := b.states[0].Access(roots)
	for round := 0; ; round++ {
		wrote := false
		for i, id := range b.ids {
			if a := b.states[i].Access(roots); a.Authority(id) {
				edit := a.Agree(b.states[i], id)
				wrote = wrote || len(edit) > 0
				b.write(t, i, edit)
			}
		}
		b.sync(t)
		if !wrote {
			break
		}
		require.Less(t, round, 10, "it does not end")
	}
	after := b.states[0].Access(roots)
	for _, id := range b.ids {
		if before.Authority(id) == after.Authority(id) { // the entries of an authority that the others have revoked no longer count
			require.Equal(t, before.Member(id), after.Member(id))
		}
	}
	for _, root := range after.Authorities() {
		alone := New(DefaultConfig(boardDomain))
		i := slices.Index(b.ids, root)
		b.bring(t, alone, b.states[i], i)
		one := alone.Access([]ID{root})
		for _, id := range b.ids {
			require.Equal(t, after.Member(id), one.Member(id))
			require.Equal(t, after.Forgotten(id, 1), one.Forgotten(id, 1))
			for _, key := range []string{"x", "app/", "app/xy"} {
				require.Equal(t, after.Writers().Allow(id, key), one.Writers().Allow(id, key))
			}
		}
	}
}

func TestOnlyAuthoritiesDecideMembership(t *testing.T) {
	b := newBoard(4)
	roots := b.ids[:1]
	none := b.states[0].Access(roots)
	require.False(t, none.Held())
	require.True(t, none.Member(b.ids[0]), "authorities are members")
	require.False(t, none.Member(b.ids[1]))

	require.NoError(t, b.grant(t, 0, roots, 1, RoleMember))
	b.write(t, 1, []Mutation{{Key: keyOf(memberPrefix, b.ids[2]), Value: []byte(RoleMember), Clock: 100}})
	b.sync(t)
	a := b.states[3].Access(roots)
	require.True(t, a.Held())
	for i, role := range []Role{RoleAuthority, RoleMember, "", ""} {
		require.Equal(t, role, a.Role(b.ids[i]))
	}

	require.NoError(t, b.revoke(t, 0, roots, 1))
	require.ErrorIs(t, b.revoke(t, 0, roots, 1), ErrNotFound)
	b.sync(t)
	require.False(t, b.states[3].Access(roots).Member(b.ids[1]), "a tombstone revokes")
}

func TestAuthorityCanBeReplacedByItsAppointee(t *testing.T) {
	b := newBoard(4)
	old, next, member, other := 0, 1, 2, 3
	before, after := []ID{b.ids[old]}, []ID{b.ids[next]} // the configured authorities, before and after the change
	require.NoError(t, b.grant(t, old, before, member, RoleMember))
	require.NoError(t, b.grant(t, old, before, next, RoleAuthority))
	b.sync(t)
	require.ErrorIs(t, b.revoke(t, next, before, old), ErrOutranked)
	for range 2 {
		for _, i := range []int{old, next} {
			b.write(t, i, b.states[i].Access(before).Agree(b.states[i], b.ids[i]))
		}
		b.sync(t)
	}
	for _, roots := range [][]ID{before, after} { // check nodes with either configuration
		a := b.states[other].Access(roots)
		require.Len(t, a.Authorities(), 2)
		require.True(t, a.Member(b.ids[member]))
	}
	require.NoError(t, b.revoke(t, next, after, old))
	b.sync(t)
	a := b.states[other].Access(after)
	require.Equal(t, after, a.Authorities())
	require.False(t, a.Member(b.ids[old]))
	require.True(t, a.Member(b.ids[member]), "what the old one granted stands")
}

func TestMemberGrantDoesNotDemoteAnAuthority(t *testing.T) {
	b := newBoard(2)
	roots := b.ids[:1]
	require.NoError(t, b.grant(t, 0, roots, 1, RoleAuthority))
	require.NoError(t, b.grant(t, 0, roots, 1, RoleMember))
	require.Equal(t, RoleAuthority, b.states[0].Access(roots).Role(b.ids[1]))
	require.NoError(t, b.revoke(t, 0, roots, 1))
	require.NoError(t, b.grant(t, 0, roots, 1, RoleMember))
	require.Equal(t, RoleMember, b.states[0].Access(roots).Role(b.ids[1]))
}

func TestReadmittedMemberDoesNotRegainWriteRights(t *testing.T) {
	b := newBoard(3)
	roots := b.ids[:1]
	require.NoError(t, b.grant(t, 0, roots, 1, RoleMember))
	for _, whom := range []int{1, 2} {
		b.write(t, 0, b.states[0].Access(roots).AllowWrite(b.ids[whom], "app/"))
	}
	b.write(t, 0, b.states[0].Access(roots).AllowWrite(b.ids[1], "lab/"))
	require.NoError(t, b.revoke(t, 0, roots, 1))
	require.NoError(t, b.grant(t, 0, roots, 1, RoleMember))
	w := b.states[0].Access(roots).Writers()
	require.False(t, w.Allow(b.ids[1], "app/x"))
	require.True(t, w.Allow(b.ids[2], "app/x"), "others stay")
	require.False(t, w.Allow(b.ids[2], "lab/x"), "nobody may, until somebody says who")
}

func TestNewGrantRemovesForgetRule(t *testing.T) {
	b := newBoard(2)
	roots := b.ids[:1]
	require.NoError(t, b.grant(t, 0, roots, 1, RoleMember))
	b.write(t, 0, b.states[0].Access(roots).Forget(b.ids[1], 7))
	a := b.states[0].Access(roots)
	require.True(t, a.Forgotten(b.ids[1], 7))
	require.False(t, a.Forgotten(b.ids[1], 8), "a higher generation is news")
	require.Empty(t, a.Forget(b.ids[1], 6), "it is safe to repeat")
	require.NoError(t, b.grant(t, 0, roots, 1, RoleMember))
	require.False(t, b.states[0].Access(roots).Forgotten(b.ids[1], 1))
}

// A revocation must outlast the tombstones' time to live if an authority that was away still holds the grant.
func TestARevocationIsKeptWhileAnotherAuthorityGrants(t *testing.T) {
	b := newBoard(3)
	roots := b.ids[:2]
	require.NoError(t, b.grant(t, 0, roots, 2, RoleMember))
	b.sync(t)
	require.NoError(t, b.revoke(t, 1, roots, 2))
	later := uint64(testStart.Add(time.Hour).UnixMilli())
	require.False(t, b.states[1].CanForget(b.ids[1], later))
	var more []Mutation // the revocation must also survive the limit on the number of tombstones
	for i := range maxTombstones + 10 {
		more = append(more, Mutation{Key: keyName(i), Delete: true, Clock: 1})
	}
	b.write(t, 1, more)
	require.False(t, b.states[1].CanForget(b.ids[1], later))
	b.sync(t)
	require.False(t, b.states[2].Access(roots).Member(b.ids[2]))
	b.write(t, 0, b.states[0].Access(roots).Agree(b.states[0], b.ids[0]))
	b.sync(t)
	require.True(t, b.states[1].CanForget(b.ids[1], later))
	require.False(t, b.states[0].Access(roots).Member(b.ids[2]))
}

func TestMalformedRulesGrantNothing(t *testing.T) {
	b := newBoard(2)
	id := keyOf("", b.ids[1])
	b.write(t, 0, []Mutation{
		set("access/member/"+id[:62], ""), set("access/member/"+id+"00", ""), set("access/member/"+"Z"+id[1:], ""),
		set("access/forget/"+id, "1234567"), set("access/write/app/", "short"), set("access/later/"+id, "x"),
	})
	a := b.states[0].Access(b.ids[:1])
	require.False(t, a.Member(b.ids[1]))
	require.False(t, a.Forgotten(b.ids[1], 1))
	require.False(t, a.Writers().Allow(b.ids[0], "app/x"), "a rule that cannot be read names nobody")
	require.True(t, a.Writers().Allow(b.ids[0], "x"))
}

// An entry of an access list grants something only in the canonical encoding that this package writes.
func FuzzAccess(f *testing.F) {
	f.Add(keyOf(memberPrefix, ID{0xab}), []byte(RoleAuthority))
	f.Add(keyOf(forgetPrefix, ID{0xab}), make([]byte, 8))
	f.Add(writePrefix+"app/", appendOwners(nil, []ID{{2}, {3}}))
	f.Add(memberPrefix+strings.Repeat("AB", len(ID{})), []byte(RoleMember))
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		s, authority := New(DefaultConfig(boardDomain)), ID{1}
		c := &copyOf{owner: &authority}
		c.tree, _ = c.tree.put(c.owner, Entry{Key: key, Value: value, Version: 1, Clock: 1}, s.hasher)
		s.owners[authority] = c
		a := s.Access([]ID{authority})
		require.True(t, a.Authority(authority))
		for _, r := range a.Rules() {
			switch {
			case r.Kind == RuleTakesPart && r.Owner != authority:
				require.Equal(t, keyOf(memberPrefix, r.Owner), key)
				require.Equal(t, Role(value) == RoleAuthority, r.Role == RoleAuthority)
			case r.Kind == RuleForget:
				require.Equal(t, keyOf(forgetPrefix, r.Owner), key)
			case len(r.Writers) > 0:
				require.Equal(t, appendOwners(nil, r.Writers), value)
				require.True(t, slices.IsSortedFunc(r.Writers, ID.Compare))
			}
		}
	})
}
