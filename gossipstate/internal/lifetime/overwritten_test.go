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
