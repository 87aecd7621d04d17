package api_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
)

func TestPeersHaveARecentRoundTripOrNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay, pings atomic.Int64
		ping := func(ctx context.Context, _ peer.ID) (node.Pong, error) {
			pings.Add(1)
			rtt := time.Duration(delay.Load())
			select {
			case <-time.After(rtt):
				return node.Pong{RTT: rtt}, nil
			case <-ctx.Done():
				return node.Pong{}, ctx.Err()
			}
		}
		inside := internals(t, idleNode)
		// after lets the peer answer in rtt from now on, pauses, and returns the listed round trip and the time that the request took.
		after := func(rtt, pause time.Duration, noPing bool) [2]time.Duration {
			delay.Store(int64(rtt))
			time.Sleep(pause)
			began := time.Now()
			page := inside.PeerPage(t.Context(), ping, []node.Peer{{ID: testPeer(2), RTT: time.Minute}}, noPing).(Page[Peer])
			got := [2]time.Duration{0, time.Since(began)}
			if seconds := page.Items[0].RTTSeconds; seconds != nil {
				got[0] = time.Duration(*seconds * float64(time.Second))
			}
			return got
		}
		const slow, fast, never, s1 = 4 * time.Second, 125 * time.Millisecond, time.Hour, time.Second

		require.Equal(t, [2]time.Duration{0, 0}, after(fast, 0, true))
		require.Equal(t, [2]time.Duration{0, 5 * s1 / 2}, after(slow, 0, false), "a request does not wait for a slow peer")
		require.Equal(t, [2]time.Duration{slow, 0}, after(fast, 2*s1, false), "but its ping goes on")
		require.EqualValues(t, 1, pings.Load())

		require.Equal(t, [2]time.Duration{slow, 0}, after(fast, 2*s1, false), "a client that polls never waits")
		require.Equal(t, [2]time.Duration{fast, 0}, after(fast, s1, false))
		require.Equal(t, [2]time.Duration{2 * fast, 2 * fast}, after(2*fast, time.Minute, false), "an old measurement does not count")

		after(never, 3*s1, false)
		require.Equal(t, [2]time.Duration{0, 0}, after(never, 6*s1, false), "nor does one from before a failed ping")
	})
}
