package lifetime

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestANodeThatMissedTheChangeOfAuthorityKeepsTheValuesOfFormerMembers(t *testing.T) {
	node := newAuthority(t)
	first, next, ephemeral, writer, outsider := newSigner(1), newSigner(2), newSigner(3), newSigner(4), newSigner(5)
	listOf := func(s signer) *gossipstate.Access { return node.members.state.Access([]wire.ID{s.id}) }
	edit := func(by signer, mutations []gossipstate.Mutation) { node.write(by, wire.Members, 0, mutations...) }
	for _, member := range []signer{node.signer, ephemeral, writer} {
		edit(first, listOf(first).Grant(member.id, gossipstate.RoleMember))
	}
	for key, owner := range map[string]signer{"result": ephemeral, "app/limit": writer, "foreign": outsider} {
		node.receive(owner, gossipstate.Mutation{Key: key, Value: []byte("v")})
	}

	// The node restarts with the next authority, whose list it lacks.
	main := node.topics["main"]
	main.ruled, main.copies.resumed = false, true
	node.AccessChanged(listOf(next), node.clock)

	for _, member := range []signer{node.signer, first, writer} {
		edit(next, listOf(next).Grant(member.id, gossipstate.RoleMember))
	}
	retire, err := listOf(next).Retire(next.id, first.id, "")
	require.NoError(t, err)
	edit(next, retire)
	edit(next, listOf(next).Unlist(ephemeral.id))
	edit(next, append(listOf(next).KeepValues("app/", true), gossipstate.Mutation{Key: "access/write/app/", Value: next.id[:]}))
	node.AccessChanged(listOf(next), node.clock)

	require.True(t, main.state.Get("result").Live(), "the value of a retired ephemeral member")
	require.True(t, main.state.Get("app/limit").Live(), "a value under a new write rule")
	require.False(t, main.state.Get("foreign").Live(), "the value of a node that was never a member")
}
