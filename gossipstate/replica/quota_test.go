package replica

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
)

func TestNearingTheQuotaIsReportedUntilKeysAreDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		n := newCluster(t).start(loggingTo(&log))
		n.large(t, "k", 13)
		require.False(t, n.room(t).Quotas[0].NearlyFull())
		n.large(t, "k", 14)
		require.True(t, n.room(t).Quotas[0].NearlyFull(), "by bytes")
		time.Sleep(2 * holder.QuotasEvery)
		n.deleteLarge(t, "k", 14)
		require.Equal(t, Quota{Topic: "main"}, n.room(t).Quotas[0])
		var small []gossipstate.Mutation
		for i := range 3300 {
			small = append(small, gossipstate.Mutation{Key: fmt.Sprint(i)})
		}
		n.mustWrite(t, small...)
		require.True(t, n.room(t).Quotas[0].NearlyFull(), "by entries")
		n.kill()
		require.Equal(t, 1, strings.Count(log.String(), "quota on a topic is nearly used up"))
	})
}

func TestExpendableKeysAreDeletedInOrderAndOnlyIfThatFreesEnough(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start()
		n.large(t, "~/first/", 2)
		n.large(t, "~/second/", 2)
		n.large(t, "shared/", 13)
		require.NoError(t, n.topic(t).SetExpendable(t.Context(), []string{"shared/", "~/first/", "~/second/"}))
		require.Equal(t, 13, n.room(t).Quotas[0].Entries)

		var tooMuch []gossipstate.Mutation
		for i := range 5 {
			tooMuch = append(tooMuch, gossipstate.Mutation{Key: fmt.Sprint("new/", i), Value: make([]byte, 60_000)})
		}
		_, err := n.topic(t).Write(t.Context(), tooMuch...)
		require.ErrorAs(t, err, new(*gossipstate.QuotaError))
		require.Equal(t, 17, n.held(t, "main").Keys)

		n.large(t, "new/", 1)
		require.Empty(t, n.get(t, "~/first/0")+n.get(t, "~/first/1"))
		require.NotEmpty(t, n.get(t, "~/second/0"))
		n.large(t, "new/", 4)
		require.Empty(t, n.get(t, "~/second/0"))
		require.NotEmpty(t, n.get(t, "shared/0"), "a shared key is never expendable")
	})
}
