package lifetime

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// newMember admits a peer, and gives it a copy on members.
func (a *authority) newMember(number int, role gossipstate.Role) signer {
	member := newSigner(number)
	a.edit(a.access.Grant(member.id, role))
	a.write(member, wire.Members, 0)
	return member
}

func TestAnObjectionCountsOnlyFromAPeerThatCouldDeleteTheKey(t *testing.T) {
	a := newAuthority(t)
	main := a.topics["main"]
	member, reader, follower := a.newMember(1, gossipstate.RoleMember), a.newMember(2, gossipstate.RoleReadOnly), newSigner(3)
	a.edit(a.access.AllowWrite(a.id, "ruled"))
	a.write(a.signer, "main", 0, gossipstate.Mutation{Key: "ruled"}, gossipstate.Mutation{Key: "open"})
	request := &Report{objections: []objection{{a.id, idOf(main.state.Get("ruled"))}, {a.id, idOf(main.state.Get("open"))}}}
	for _, peer := range []signer{reader, follower, member} {
		a.Answer("main", peer.id, request, a.clock)
		a.run(2)
		require.True(t, main.state.GetOwned(a.id, "ruled").Live())
		require.Equal(t, peer.id != member.id, main.state.GetOwned(a.id, "open").Live())
	}
}

func TestAFalseMarkCannotMakeAWriterObjectUnderItsRule(t *testing.T) {
	a := newAuthority(t)
	liar, writer := a.newMember(1, gossipstate.RoleMember), a.newMember(2, gossipstate.RoleMember)
	a.edit(a.access.AllowWrite(a.id, "ruled"))
	a.edit(a.access.AllowWrite(writer.id, "ruled"))
	a.Reviewed("main", liar.id, &Report{marks: []mark{{Owner: writer.id, Generation: 1, Version: 99, Newest: 1}}}, a.clock)
	update := &wire.Update{
		Digest:  wire.Digest{Owner: writer.id, Generation: 1, Version: 1},
		Entries: []wire.Entry{{Key: "open", Version: 1, Clock: 1}, {Key: "ruled", Version: 1, Clock: 1}},
	}
	require.Equal(t, "obsolete", a.Refusal("main", update, Arrival{From: writer.id}, a.clock))
	open := idOf(gossipstate.Record{Owner: writer.id, Entry: &update.Entries[0]})
	require.Equal(t, []objection{{writer.id, open}}, a.Synced("main", writer.id, 0, a.clock).objections)
}

func TestTheLargestReportFitsAndLongerListsAreRefused(t *testing.T) {
	r := &Report{
		unadopted: true, gaps: make([]position, wire.MaxOwners), objections: make([]objection, maxObjections),
		copies: make([]position, wire.MaxOwners), marks: make([]mark, maxMarks), undecided: make([]writeID, maxExceptions),
		orphans: make([]writeID, maxExceptions), lagging: make([]wire.ID, wire.MaxOwners),
	}
	encoded := r.Encode()
	require.Len(t, encoded, 30+16384*(48+64+48+32)+8192*74+2*4096*32, "the sizes of PROTOCOL.md")
	require.LessOrEqual(t, len(encoded), MaxReport)
	parsed, err := ParseReport(encoded)
	require.NoError(t, err)
	require.Equal(t, r, parsed)
	_, err = ParseReport(encoded[:len(encoded)-1])
	require.ErrorIs(t, err, wire.ErrMalformed)
	r.marks = append(r.marks, mark{})
	_, err = ParseReport(r.Encode())
	require.ErrorIs(t, err, wire.ErrTooLarge)
}

func FuzzReportsChangeNoSignedValue(f *testing.F) {
	self := newSigner(0).id
	f.Add((&Report{marks: []mark{{}, {Owner: self, Version: 9}}, gaps: []position{{Owner: self, Version: 9}}}).Encode())
	f.Fuzz(func(t *testing.T, encoded []byte) {
		r, err := ParseReport(encoded)
		if err != nil {
			return
		}
		a := newAuthority(t)
		a.write(a.signer, "main", 0, gossipstate.Mutation{Key: "k"})
		a.Reviewed("main", a.newMember(1, gossipstate.RoleMember).id, r, a.clock)
		a.run(2)
		require.True(t, a.topics["main"].state.Get("k").Live())
	})
}
