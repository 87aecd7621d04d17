package lifetime

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestAWriteOfADivergedStateIsNotObsolete(t *testing.T) {
	const withoutAncestors wire.Lineage = "\x00\x00"
	for lineage, obsolete := range map[wire.Lineage]bool{"": true, withoutAncestors: false} {
		a, author := newAuthority(t), newSigner(1)
		a.edit(a.access.Grant(author.id, gossipstate.RoleMember))
		a.receive(author, gossipstate.Mutation{Key: "k", Value: []byte("loser"), Written: 1000})
		a.receive(author, gossipstate.Mutation{Key: "k", Value: []byte("winner of a tie"), Clock: 1, Written: 2000})

		e := wire.Entry{Key: "k", Value: []byte("new"), Version: 3, Clock: 1, Written: 3000}
		e.Ext = origin.Of(author.id, &e).Ext(origin.Source{Owner: author.id, Generation: 1, Version: 1})
		u := &wire.Update{Digest: wire.Digest{Owner: author.id, Generation: 2, Version: 3, Lineage: lineage}, Entries: []wire.Entry{e}}
		require.Equal(t, obsolete, a.topics["main"].refusesObsolete(u, author.id))
	}
}

func TestAMarkDoesNotMakeTheSuccessorOfTheShownValueObsolete(t *testing.T) {
	for droppedClock, obsolete := range map[wire.Clock]bool{1: false, 2: true} {
		a, author, reverted := newAuthority(t), newSigner(1), newSigner(2)
		a.edit(a.access.Grant(author.id, gossipstate.RoleMember))
		a.edit(a.access.Grant(reverted.id, gossipstate.RoleMember))
		a.receive(author, gossipstate.Mutation{Key: "k", Value: []byte("old"), Written: 1000})
		main := a.topics["main"]
		main.receipts.add(mark{Owner: reverted.id, Generation: 1, Version: 2, Newest: 3000, Keys: filterBit("k")})
		main.state.RaiseDroppedClock(droppedClock)

		lost := gossipstate.Record{Owner: reverted.id, Entry: &wire.Entry{Key: "k", Clock: 2, Written: 2000}}
		require.Equal(t, obsolete, main.isObsolete(&sourced{lost, origin.Source{Owner: reverted.id, Generation: 1, Version: 1}}))
	}
}
