package api_test

import (
	"context"
	"encoding/json"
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
		n := newFakeNode()
		n.peers = []node.Peer{{ID: testPeer(2), Direction: "in", RTT: time.Minute}}
		n.answers = func(ctx context.Context, _ peer.ID) time.Duration {
			pings.Add(1)
			rtt := time.Duration(delay.Load())
			select {
			case <-time.After(rtt):
				return rtt
			case <-ctx.Done():
				return 0
			}
		}
		s, err := New(n, tokenConfig(t))
		require.NoError(t, err)
		token := createOn(t, s, `{"name":"app","scope":"read"}`)
		// after lets the peer answer in rtt from now on, pauses, and returns the listed round trip and the time that the request took.
		after := func(rtt, pause time.Duration, query string) [2]time.Duration {
			delay.Store(int64(rtt))
			time.Sleep(pause)
			began := time.Now()
			var page Page[Peer]
			require.NoError(t, json.Unmarshal([]byte(callWithToken(t.Context(), handlerOf(s), token, "GET /v1/peers"+query, "").body), &page))
			got := [2]time.Duration{0, time.Since(began)}
			if seconds := page.Items[0].RTTSeconds; seconds != nil {
				got[0] = time.Duration(*seconds * float64(time.Second))
			}
			return got
		}
		const slow, fast, never, s1 = 4 * time.Second, 125 * time.Millisecond, time.Hour, time.Second

		require.Equal(t, [2]time.Duration{0, 0}, after(fast, 0, "?no_ping=true"))
		require.Equal(t, [2]time.Duration{0, 5 * s1 / 2}, after(slow, 0, ""), "a request does not wait for a slow peer")
		require.Equal(t, [2]time.Duration{slow, 0}, after(fast, 2*s1, ""), "but its ping goes on")
		require.EqualValues(t, 1, pings.Load())

		require.Equal(t, [2]time.Duration{slow, 0}, after(fast, 2*s1, ""), "a client that polls never waits")
		require.Equal(t, [2]time.Duration{fast, 0}, after(fast, s1, ""))
		require.Equal(t, [2]time.Duration{2 * fast, 2 * fast}, after(2*fast, time.Minute, ""), "an old measurement does not count")

		after(never, 3*s1, "")
		require.Equal(t, [2]time.Duration{0, 0}, after(never, 6*s1, ""), "nor does one from before a failed ping")
	})
}
