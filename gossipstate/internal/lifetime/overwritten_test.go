package lifetime

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func TestOverwrittenValuesAreSearchedOnlyWhenOneIsDue(t *testing.T) {
	a, other := newAuthority(t), newSigner(1)
	main := a.topics["main"]
	overwrite := func(key string) {
		a.write(a.signer, "main", 0, gossipstate.Mutation{Key: key})
		a.write(other, "main", 0, gossipstate.Mutation{Key: key})
	}
	isLive := func(key string) bool { return main.state.GetOwned(a.id, key).Live() }
	a.edit(a.access.Grant(other.id, gossipstate.RoleMember))
	for i := range 100 {
		overwrite(fmt.Sprint("early/", i))
	}
	a.run(10)
	summary := main.own.waiting
	require.NotNil(t, summary)

	a.run(30)
	overwrite("late")
	a.run(10)
	require.Same(t, summary, main.own.waiting, "all values were searched again")
	require.Equal(t, 101*TombstoneBytes, summary.size)
	require.True(t, isLive("early/0"))

	a.run(40)
	require.False(t, isLive("early/0"))
	require.True(t, isLive("late"))
	a.run(40)
	require.False(t, isLive("late"))
	require.Empty(t, main.own.beaten)
}

func TestValuesThatBecomeDueCauseNoSearchOfAllOthers(t *testing.T) {
	const batch, batches = 200, 10
	a, other := newAuthority(t), newSigner(1)
	a.edit(a.access.Grant(other.id, gossipstate.RoleMember))
	main := a.topics["main"]
	change := func(by signer, number int, deletes bool) {
		var mutations []gossipstate.Mutation
		for i := range batch {
			mutations = append(mutations, gossipstate.Mutation{Key: fmt.Sprint(number, "/", i), Delete: deletes})
		}
		a.write(by, "main", 0, mutations...)
	}
	for number := range batches {
		change(a.signer, number, false)
	}
	change(other, 0, true)
	a.run(10)
	summary := main.own.waiting
	require.NotNil(t, summary)

	for number := 1; number < batches-1; number++ {
		change(other, number, true)
		a.run(10)
		require.True(t, summary == main.own.waiting, "all values were searched after batch %d", number)
	}
	require.False(t, main.state.GetOwned(a.id, "0/0").Live(), "the first values have become due meanwhile")
	a.run(80)
	require.Empty(t, main.own.beaten)
}
