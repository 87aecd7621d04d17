// Package coordinates only supports benchmarks. It compares the accuracy of p2pnode's network coordinates with that of
// serf's coordinate package.
package coordinates

import (
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/serf/coordinate"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/vivalditest"
)

const (
	nodes = 64
	seed  = 2901 // not used for tuning

	serfProbeInterval = time.Second // memberlist's default on a LAN
)

var checkpoints = [...]time.Duration{time.Minute, 15 * time.Minute}

// p2pnodeErrors returns the median relative errors of the present and of the published coordinates at each checkpoint.
func p2pnodeErrors(degree int) (present, published [len(checkpoints)]float64) {
	w := vivalditest.New(seed, nodes, degree)
	c := vivalditest.NewCluster(w)
	var now time.Duration
	for i, at := range checkpoints {
		c.Run(at - now)
		now = at
		present[i] = w.MedianError(func(a, b int) time.Duration { return c.Estimators[a].Coordinate().RTT(c.Estimators[b].Coordinate()) })
		published[i] = w.MedianError(c.RTT)
	}
	return present, published
}

// serfErrors returns the median relative error of serf's present coordinates at each checkpoint.
func serfErrors(t *testing.T, degree int) (errs [len(checkpoints)]float64) {
	w := vivalditest.New(seed, nodes, degree)
	clients := make([]*coordinate.Client, nodes)
	for i := range clients {
		var err error
		clients[i], err = coordinate.NewClient(coordinate.DefaultConfig())
		require.NoError(t, err)
	}
	round := 0
	for i, at := range checkpoints {
		for ; time.Duration(round)*serfProbeInterval < at; round++ {
			for a, c := range clients {
				b := w.Peers[a][round%len(w.Peers[a])]
				_, err := c.Update(strconv.Itoa(b), clients[b].GetCoordinate(), w.Sample(a, b))
				require.NoError(t, err)
			}
		}
		errs[i] = w.MedianError(func(a, b int) time.Duration { return clients[a].DistanceTo(clients[b].GetCoordinate()) })
	}
	return errs
}

// A p2pnode probes only its connected peers, and a serf agent probes all members, so both run with each number of peers. Serf's
// package draws from the global random source, so its results vary, and the test bounds each side separately.
func TestMedianRelativeError(t *testing.T) {
	for _, degree := range []int{8, 16, 2 * nodes} {
		present, published := p2pnodeErrors(degree)
		serf := serfErrors(t, degree)
		for i, at := range checkpoints {
			t.Logf("%2d peers, after %-5s  p2pnode %.1f %% (published %.1f %%)  serf %.1f %%",
				min(degree, nodes-1), at, 100*present[i], 100*published[i], 100*serf[i])
		}
		require.Less(t, published[1], 0.2)
		require.Less(t, serf[1], 0.5)
	}
}
