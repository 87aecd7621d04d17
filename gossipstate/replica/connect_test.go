package replica

import (
	"context"
	"flag"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// runs is the number of seeded runs of each test with a random schedule.
var runs = flag.Int("runs", 100, "seeded runs of each test with a random schedule")

// A value that is published right after the start, before the topic has subscribers or a mesh, must still arrive.
func TestValueSetWhileConnectingReachesThePeer(t *testing.T) {
	rng := newRand(t) // outside the loop, so that the runs differ
	for run := range *runs {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			a, b := c.start(), c.start()
			if rng.IntN(2) == 0 { // otherwise both nodes are still starting
				<-a.Ready()
				<-b.Ready()
				time.Sleep(time.Duration(rng.IntN(1500)) * time.Millisecond)
			}
			from, to := a, b
			if rng.IntN(2) == 0 {
				from, to = b, a
			}
			connect := func() { c.connect(from, to) }
			set := func() (peersSent int) {
				w, err := a.topic(t).Set(context.Background(), "color", []byte("teal"), WriteOptions{})
				require.NoError(t, err)
				require.NotZero(t, w.Value.Version)
				return w.PeersSent
			}
			switch rng.IntN(3) {
			case 0:
				connect()
				set()
			case 1:
				require.Zero(t, set(), "it has no peer to send the value to")
				connect()
			case 2:
				var both sync.WaitGroup
				both.Go(connect)
				both.Go(func() { set() })
				both.Wait()
			}
			within(t, 3*time.Second, fmt.Sprintf("run %d: b has the value", run), func() bool { return b.get(t, "color") == "teal" })
		})
	}
}
