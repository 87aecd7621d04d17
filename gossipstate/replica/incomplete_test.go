package replica

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
)

func TestARejectedCopyIsNotFetchedAgain(t *testing.T) {
	for name, role := range map[string]nodeOption{"member": withoutRumors(), "follower": asFollower()} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const size = 15 * 60_000
				c := newCluster(t)
				authority, _ := c.admitted(0)
				authority.large(t, "doc/", 15)
				small := c.start(underAuthorities(authority.key), role)
				small.limitMemory(t, size/2)
				authority.grant(t, small)
				small.reach(authority)
				within(t, time.Minute, "it rejects the copy", func() bool { return len(small.room(t).Refused) == 1 })
				time.Sleep(10 * time.Second)

				before := small.syncBytes()
				time.Sleep(2*holder.RejectedFor + time.Minute)
				require.Less(t, small.syncBytes()-before, size, "while it is unchanged")
				for i := range 200 {
					authority.set(t, "counter", fmt.Sprint(i))
					time.Sleep(time.Second)
				}
				require.Less(t, small.syncBytes()-before, 7*size, "with a backoff while it changes")

				authority.deleteLarge(t, "doc/", 15)
				within(t, 2*holder.RejectedFor, "the rest arrives", func() bool { return small.get(t, "counter") == "199" })
			})
		})
	}
}
