package vivaldi_test

import (
	"math"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/vivaldi"
	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
	"github.com/p2pnode/p2pnode/testnet/testkit/vivalditest"
)

func TestPure(t *testing.T) { puretest.Check(t, ".") }

func TestPublishedCoordinatesPredictAllPairsWithinAMinute(t *testing.T) {
	for _, c := range []struct {
		nodes, degree int
		limit         float64
	}{{2, 2, 0.1}, {6, 8, 0.15}, {32, 8, 0.25}, {32, 16, 0.15}} {
		for seed := uint64(100); seed < 103; seed++ {
			w := vivalditest.New(seed, c.nodes, c.degree)
			cluster := vivalditest.NewCluster(w)
			cluster.Run(time.Minute)
			t.Logf("%+v: %.3f", c, w.MedianError(cluster.RTT))
			require.Less(t, w.MedianError(cluster.RTT), c.limit, "%+v, seed %d", c, seed)
			require.Zero(t, cluster.Rejected)
		}
	}
}

func TestCoordinatesFollowAChangeAndArePublishedSparingly(t *testing.T) {
	const nodes = 24 // which makes the full gap two minutes
	w := vivalditest.New(110, nodes, 12)
	cluster := vivalditest.NewCluster(w)
	cluster.Run(5 * time.Minute)
	before := cluster.Publications
	for a := range nodes {
		for b := range nodes {
			w.RTT[a][b] *= 3
		}
	}
	cluster.Run(10 * time.Minute)
	require.Less(t, w.MedianError(cluster.RTT), 0.15)
	require.LessOrEqual(t, cluster.Publications-before, nodes*5)
}

func TestBadCoordinatesOfOnePeerDoNotSpoilTheOthers(t *testing.T) {
	for name, c := range map[string]struct {
		claim   vivaldi.Coordinate
		invalid bool
	}{
		"not a number":    {vivaldi.Coordinate{Position: [8]float64{math.NaN()}}, true},
		"infinite":        {vivaldi.Coordinate{Height: math.Inf(1)}, true},
		"out of range":    {vivaldi.Coordinate{Position: [8]float64{1e300}}, true},
		"negative height": {vivaldi.Coordinate{Height: -1}, true},
		"negative error":  {vivaldi.Coordinate{Error: -1}, true},
		"far and certain": {vivaldi.Coordinate{Position: [8]float64{10, -10, 10}, Peers: 255}, false},
		"high":            {vivaldi.Coordinate{Height: 10, Peers: 255}, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := vivalditest.New(120, 32, 12)
			cluster := vivalditest.NewCluster(w)
			cluster.Claim = func(node int, actual vivaldi.Coordinate) vivaldi.Coordinate {
				if node == 0 {
					return c.claim
				}
				return actual
			}
			cluster.Run(3 * time.Minute)
			t.Logf("%.3f", w.MedianError(cluster.RTT))
			require.Equal(t, c.invalid, cluster.Rejected > 0)
			require.Less(t, w.MedianError(cluster.RTT), 0.2)
			for _, at := range cluster.Published {
				require.NoError(t, at.Validate())
			}
		})
	}
}

func TestANewNodeReachesANetworkFarFromTheOrigin(t *testing.T) {
	var e vivaldi.Estimator
	rng, at := rand.New(rand.NewPCG(1, 1)), vivaldi.Coordinate{Position: [8]float64{0.2}, Peers: 4, Error: 0.1}
	for i := range 12 {
		require.NoError(t, e.Observe(strconv.Itoa(i%4), at, time.Millisecond, rng))
	}
	require.InEpsilon(t, time.Millisecond, e.Coordinate().RTT(at), 0.1)
}

func TestOneDelayedProbeIsIgnoredAndImpossibleOnesAreRejected(t *testing.T) {
	var e vivaldi.Estimator
	rng, at := rand.New(rand.NewPCG(1, 1)), vivaldi.Coordinate{}
	for range 100 {
		require.NoError(t, e.Observe("a", at, 10*time.Millisecond, rng))
	}
	require.True(t, e.ShouldPublish(time.Time{}))
	e.MarkPublished(time.Time{}, 2)
	require.NoError(t, e.Observe("a", at, time.Second, rng))
	require.ErrorIs(t, e.Observe("a", at, -1, rng), vivaldi.ErrInvalid)
	require.ErrorIs(t, e.Observe("a", at, vivaldi.MaxRTT+1, rng), vivaldi.ErrInvalid)
	require.InEpsilon(t, 10*time.Millisecond, e.Coordinate().RTT(at), 0.05)
	require.False(t, e.ShouldPublish(time.Time{}.Add(time.Hour)), "it has not moved")
}

func TestTheRememberedPeersAreBounded(t *testing.T) {
	var e vivaldi.Estimator
	rng := rand.New(rand.NewPCG(1, 1))
	for i := range 300 {
		require.NoError(t, e.Observe(strconv.Itoa(i), vivaldi.Coordinate{}, time.Millisecond, rng))
	}
	require.EqualValues(t, 64, e.Coordinate().Peers)
	for range 128 {
		require.NoError(t, e.Observe("only", vivaldi.Coordinate{}, time.Millisecond, rng))
	}
	require.EqualValues(t, 1, e.Coordinate().Peers)
}
