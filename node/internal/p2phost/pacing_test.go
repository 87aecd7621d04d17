package p2phost

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/stretchr/testify/require"
)

func TestHandshakesWaitForATurnOnlyOnAStarvedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pacer
		starved := func(d time.Duration) { time.Sleep(d + 2*starvedBy) }
		waited := func(sleep func(time.Duration)) time.Duration {
			began := time.Now()
			p.await(sleep)
			return time.Since(began)
		}
		var running []network.ConnManagementScope
		for range handshakesAtOnce {
			require.Zero(t, waited(starved))
			running = append(running, p.track(&network.NullScope{}))
		}
		require.Equal(t, paceCheck, waited(time.Sleep), "silent peers do not hold up a node that has CPU time")
		require.InDelta(t, maxPaceWait, waited(starved), float64(3*starvedBy))

		require.NoError(t, running[0].SetPeer(""))
		running[0].Done()
		require.Zero(t, waited(starved))
		require.EqualValues(t, handshakesAtOnce-1, p.running.Load(), "a connection gives its turn back once")
	})
}
