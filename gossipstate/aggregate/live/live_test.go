package live

import (
	"crypto/rand"
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate/internal/estimate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer/layertest"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

const sumProtocol = "/p2pnode/test/sum/main/1.0.0"

// member is an Aggregator on a node of a simulated network.
type member struct {
	*Aggregator
	t    *testing.T
	node *layertest.Node
}

// run starts an Aggregator that ends with the node's process.
func run(t *testing.T, n *layertest.Node, cfg Config) member {
	a, err := New(n.Replica, cfg)
	require.NoError(t, err)
	ctx, done := n.Context(), make(chan struct{})
	go func() {
		defer close(done)
		assert.NoError(t, a.Run(ctx))
	}()
	t.Cleanup(func() { n.Stop(); <-done })
	return member{a, t, n}
}

func cluster(t *testing.T, size int) (members []member) {
	for _, n := range layertest.New(t, size).Nodes {
		members = append(members, run(t, n, DefaultConfig()))
	}
	return members
}

func (m member) set(name string, value float64, o Options) time.Duration {
	m.t.Helper()
	delay, err := m.Set(m.t.Context(), name, value, o)
	require.NoError(m.t, err)
	return delay
}

func (m member) fold(name string) Result {
	m.t.Helper()
	r, err := m.Fold(m.t.Context(), name, Filter{})
	require.NoError(m.t, err)
	return r
}

// agree waits until all members have the given count and sum, to within 0.1 %.
func agree(members []member, name string, count int, sum float64) {
	t := members[0].t
	t.Helper()
	layertest.Within(t, 2*time.Minute, fmt.Sprintf("%d values of %s add up to %g", count, name, sum), func() bool {
		time.Sleep(200 * time.Millisecond)
		return !slices.ContainsFunc(members, func(m member) bool {
			r := m.fold(name)
			return r.Count != count || math.Abs(r.Sum-sum) > sum/1000
		})
	})
}

func (m member) announces() bool {
	return slices.Contains(m.node.Host().Mux().Protocols(), sumProtocol)
}

func TestExactGaugesFollowTheMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := cluster(t, 3)
		for i := range m {
			m[i].set("x", 0.1*float64(i+1), Options{})
		}
		agree(m, "x", 3, 0.6)
		require.True(t, reflect.DeepEqual(m[0].fold("x"), m[1].fold("x")), "converged nodes compute the same bits")
		require.False(t, m[0].announces())

		m[2].node.Stop()
		agree(m[:2], "x", 2, 0.3)
		agree(m[:2], aggregate.Members, 2, 2)
		_, err := m[2].Fold(t.Context(), "x", Filter{})
		require.ErrorIs(t, err, replica.ErrStopped)
		for _, wiped := range []bool{false, true} {
			m[2].node.Restart(wiped)
			m[2] = run(t, m[2].node, DefaultConfig())
			agree(m, "x", 3, 0.6)
		}

		m[0].set("x", 1, Options{TTL: 20 * time.Second})
		_, err = m[2].Delete(t.Context(), "x")
		require.NoError(t, err)
		agree(m, "x", 2, 1.2)
		agree(m, "x", 1, 0.2)
		_, err = m[0].Delete(t.Context(), "x")
		require.ErrorIs(t, err, replica.ErrNotFound)
	})
}

func TestPublicationsAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := cluster(t, 1)[0]
		require.Zero(t, m.set("x", 0, Options{}))
		for i := range 100 {
			require.Positive(t, m.set("x", float64(i+1), Options{}))
			require.Equal(t, float64(i+1), m.fold("x").Sum)
			time.Sleep(33 * time.Millisecond)
		}
		require.EqualValues(t, 4, m.Stats().Published)
		require.NoError(t, m.Flush(t.Context()))
		m.node.Restart(false)
		require.Equal(t, 100.0, run(t, m.node, DefaultConfig()).fold("x").Sum)
	})
}

func TestEstimatesConvergeAndStopWithTheLastReporter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, estimate := cluster(t, 4), Options{Estimate: true}
		for i := range 3 {
			m[i].set("x", float64(10*(i+1)), estimate)
		}
		require.Zero(t, m[0].fold("x").EstimatedAt)
		agree(m, "x", 3, 60)
		r := m[3].fold("x")
		require.Equal(t, [2]float64{10, 30}, [2]float64{r.Min.Value, r.Max.Value})
		_, err := m[3].Fold(t.Context(), "x", Filter{By: "zone"})
		require.ErrorIs(t, err, aggregate.ErrInvalid)

		m[0].set("x", 100, estimate)
		require.EqualValues(t, 1, m[0].Stats().Published, "only the name is published")
		m[2].node.Stop()
		m = slices.Delete(m, 2, 3)
		agree(m, "x", 2, 120)

		m[2].set("x", 7, Options{})
		all, err := m[2].List(t.Context())
		require.NoError(t, err)
		require.Len(t, all, 3)
		require.Equal(t, m[2].fold("x"), all[1])
		require.Equal(t, []any{7.0, 3, true}, []any{all[1].Sum, all[1].Reporters, all[2].Estimated})

		for _, reporter := range m[:2] {
			_, err := reporter.Delete(t.Context(), "x")
			require.NoError(t, err)
		}
		layertest.Within(t, time.Minute, "push-sum stops", func() bool { return !slices.ContainsFunc(m, member.announces) })
	})
}

func TestMalformedDataIsCountedAndIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 2)
		m, other := run(t, c.Nodes[0], DefaultConfig()), c.Nodes[1]
		m.set("x", 1, Options{Estimate: true})
		_, err := other.Main.Set(t.Context(), aggregate.Key, []byte("\x01x\x09"), replica.WriteOptions{})
		require.NoError(t, err)
		layertest.Within(t, time.Minute, "the entry is counted", func() bool { return m.Stats().MalformedEntries == 1 && m.announces() })
		require.Equal(t, 1, m.fold("x").Reporters)
		for i, frame := range []string{"\xff\xff", "\x00\x01x"} {
			s, err := other.Stream(t.Context(), m.node.ID, sumProtocol)
			require.NoError(t, err)
			_, err = s.Write([]byte(frame))
			require.NoError(t, err)
			layertest.Within(t, time.Minute, "the message is counted", func() bool { return m.Stats().MalformedMessages == uint64(i+1) })
			require.NoError(t, s.Reset())
		}
	})
}

func TestRefusedChangesHaveNoEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key, _, err := crypto.GenerateEd25519Key(rand.Reader)
		require.NoError(t, err)
		id, err := peer.IDFromPrivateKey(key)
		require.NoError(t, err)
		m := run(t, layertest.New(t, 0).AddWithKey(key, func(cfg *replica.Config) { cfg.Gate, _ = replica.NewGate(id) }), DefaultConfig())
		refuses := func(m member, want error, name string, value float64, o Options) {
			t.Helper()
			before := m.Stats().Gauges
			_, err := m.Set(t.Context(), name, value, o)
			require.ErrorIs(t, err, want)
			require.Equal(t, before, m.Stats().Gauges)
		}
		refuses(m, aggregate.ErrInvalid, "x", math.Inf(1), Options{})
		refuses(m, aggregate.ErrInvalid, aggregate.Members, 1, Options{})
		refuses(m, aggregate.ErrInvalid, "x", 1, Options{TTL: time.Millisecond})
		for i := range estimate.MaxEstimated {
			m.set(fmt.Sprint(i), 1, Options{Estimate: true})
		}
		refuses(m, aggregate.ErrTooMany, "x", 1, Options{Estimate: true})

		m.set("x", 1, Options{})
		_, err = m.node.EditAccess(t.Context(), func(a *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
			return a.AllowWrite(gossipstate.ID{1}, aggregate.Key), nil
		})
		require.NoError(t, err)
		agree([]member{m}, "x", 0, 0)
		refuses(m, ErrNotAllowed, "y", 1, Options{})

		m.node.Restart(false)
		m = run(t, m.node, Config{})
		require.NoError(t, m.Flush(t.Context()))
		refuses(m, ErrNoEstimates, "y", 1, Options{Estimate: true})
	})
}
