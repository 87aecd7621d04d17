package node

import (
	"context"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/vivaldi"
	"github.com/p2pnode/p2pnode/node/internal/coordinates"
	"github.com/p2pnode/p2pnode/node/query"
)

func (n *running) publishCoordinateValue(t *testing.T, value []byte) {
	t.Helper()
	require.NoError(t, n.self.SetCoordinate(deadline(t), value))
}

func TestRTTReadsPublishedCoordinatesAndExplainsMissingOnes(t *testing.T) {
	t.Parallel()
	a := start(t, localConfig(t, "a"))
	cfg := localConfig(t, "b")
	cfg.Network.Bootstrap = []string{a.address()}
	b := start(t, cfg)
	ctx := deadline(t)
	rtt := func() (time.Duration, error) { return a.RTT(ctx, a.Info().ID, b.Info().ID) }
	await := func(ok func() bool) { require.Eventually(t, ok, time.Minute, 10*time.Millisecond) }

	_, err := rtt()
	require.EqualError(t, err, "this node does not publish a network coordinate")
	a.publishCoordinateValue(t, vivaldi.Coordinate{}.Encode())
	_, err = rtt()
	require.EqualError(t, err, "this node has not measured its coordinate yet")
	require.Equal(t, ExitNotFound, ExitCode(err))

	a.publishCoordinateValue(t, vivaldi.Coordinate{Peers: 1, Height: 0.25}.Encode())
	b.publishCoordinateValue(t, vivaldi.Coordinate{Peers: 1, Position: [8]float64{0.5}}.Encode())
	_, err = a.SetTags(ctx, TagChange{Set: map[string]string{"keeps": "the-coordinate"}})
	require.NoError(t, err)
	await(func() bool { got, _ := rtt(); return got == 750*time.Millisecond })

	b.publishCoordinateValue(t, vivaldi.Coordinate{Peers: 1, Height: math.NaN()}.Encode())
	await(func() bool {
		return slices.ContainsFunc(a.Metrics(), func(m Metric) bool { return m.Name == "p2pnode_coordinate_malformed_total" && m.Value > 0 })
	})
	_, err = rtt()
	require.EqualError(t, err, `member "b" does not publish a network coordinate`)
	require.Empty(t, a.coordinates.Peers(ctx), "a member without a coordinate is not probed")
}

func TestANodeWithdrawsItsCoordinateWhenTheSettingIsTurnedOff(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "a")
	cfg.Network.Coordinates = true
	n := start(t, cfg)
	require.Equal(t, string(vivaldi.Coordinate{}.Encode()), n.published(t)[coordinates.Key])
	require.NoError(t, n.stop())

	cfg.Network.Coordinates = false
	n = start(t, cfg)
	require.NotContains(t, n.published(t), coordinates.Key)
	_, err := n.coordinates.Answer(context.Background(), query.Request{})
	require.ErrorIs(t, err, query.ErrDenied)
}
