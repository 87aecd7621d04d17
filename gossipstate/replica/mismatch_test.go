package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"
)

func TestANodeReportsAnOwnerWhoseStateKeepsMismatching(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		owner := c.start()
		owner.set(t, "color", "teal")
		flipBit := func(l *loop) { l.topics["main"].State.Get("color").Entry.Value[0] ^= 1 }
		synctest.Sleep(time.Minute) // no rumor with the intact value is left
		owner.inLoop(t, flipBit)
		joiner := c.start()
		mismatching := func() []peer.ID {
			recovery, err := joiner.Recovery(t.Context())
			require.NoError(t, err)
			return recovery.Mismatching
		}
		c.connect(joiner, owner)
		within(t, time.Minute, "the report", func() bool { return len(mismatching()) > 0 })
		require.Equal(t, []peer.ID{owner.Host().ID()}, mismatching())

		owner.inLoop(t, flipBit)
		within(t, 5*time.Minute, "the repair", func() bool { return joiner.get(t, "color") == "teal" })
		require.Empty(t, mismatching())
	})
}
