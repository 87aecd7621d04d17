package live_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer/layertest"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/gossipstate/ring/live"
)

// member is a node with its handle on the ring "cache".
type member struct {
	*live.Ring
	node  *layertest.Node
	rings *live.Rings
}

func attach(t *testing.T, n *layertest.Node) member {
	rings, err := live.New(n.Replica, live.DefaultConfig())
	require.NoError(t, err)
	ctx := n.Context()
	go func() { assert.NoError(t, rings.Run(ctx)) }()
	r, err := rings.Ring(t.Context(), "cache")
	require.NoError(t, err)
	return member{r, n, rings}
}

// stateOf returns the state in which m sees other, or 0 if other is not a member or its state is not settled.
func (m member) stateOf(other member) ring.State {
	id, _ := replica.OwnerOf(other.node.ID)
	if e, _ := m.Table().Member(id); e.Settled {
		return e.State
	}
	return 0
}

func (m member) awaitState(t *testing.T, other member, s ring.State) {
	t.Helper()
	layertest.Within(t, 20*time.Second, s.String(), func() bool { return m.stateOf(other) == s })
}

// firstChange returns the first change of a new watch.
func (m member) firstChange(t *testing.T) (c live.Change) {
	for c, err := range m.Watch(t.Context(), 1) {
		require.NoError(t, err)
		return c
	}
	return c
}

// keyOf returns a key that other owns.
func (m member) keyOf(other member) []byte {
	for i := 0; ; i++ {
		if key := fmt.Append(nil, i); m.Lookup(key, 1).Owners[0] == other.node.ID {
			return key
		}
	}
}

func TestADeadMemberIsSubstitutedThenDroppedAndReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 3)
		a, b, client := attach(t, c.Nodes[0]), attach(t, c.Nodes[1]), attach(t, c.Nodes[2])
		require.Empty(t, client.Lookup(nil, 1).Owners)
		for _, m := range []member{a, b} {
			require.NoError(t, m.Join(t.Context(), ring.Options{Weight: 1, DownAfter: 42 * time.Second}))
			require.Equal(t, ring.Active, m.stateOf(m), "a join is visible when it returns")
			a.awaitState(t, m, ring.Active)
			client.awaitState(t, m, ring.Active)
		}
		key, before := client.keyOf(b), client.Table().Fingerprint()

		b.node.Stop()
		layertest.Within(t, time.Minute, "a substitutes", func() bool { return a.Lookup(key, 1).Serving[0] == a.node.ID })
		died := time.Now()
		require.Equal(t, []peer.ID{b.node.ID}, a.Lookup(key, 1).Owners)
		changes := 0
		for change, err := range a.Watch(t.Context(), 1) {
			require.NoError(t, err)
			if changes++; changes == 2 {
				require.Contains(t, change.Gained, ring.PartitionOf(key))
				break
			}
			require.NotContains(t, change.Gained, ring.PartitionOf(key))
		}
		require.InDelta(t, 42, time.Since(died).Seconds(), 0.1)
		require.Equal(t, []peer.ID{a.node.ID}, a.Lookup(key, 1).Owners)

		for _, wiped := range []bool{false, true} {
			b.node.Restart(wiped)
			b = attach(t, b.node)
			layertest.Within(t, time.Minute, "b is a member again", func() bool {
				return !slices.ContainsFunc([]member{a, b, client}, func(m member) bool { return m.Table().Fingerprint() != before })
			})
			require.Equal(t, a.node.ID, b.firstChange(t).Sources[0].ID)
		}
		require.NoError(t, b.Leave(t.Context()))
		require.ErrorIs(t, b.Leave(t.Context()), ring.ErrNotMember)
		layertest.Within(t, time.Minute, "b has left", func() bool { return len(client.Table().Members()) == 1 })
	})
}

func TestHandoffWaitsForReadyAndSurvivesARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := layertest.New(t, 2), t.Context()
		a, b := attach(t, c.Nodes[0]), attach(t, c.Nodes[1])
		options := ring.Options{Weight: 1, DownAfter: time.Hour, Handoff: true}
		require.ErrorIs(t, a.Ready(ctx, a.Table().Fingerprint()), ring.ErrNotMember)
		for _, m := range []member{a, b} {
			require.NoError(t, m.Join(ctx, options))
			early := m.firstChange(t)
			require.Equal(t, live.Change{Fingerprint: early.Fingerprint}, early)
			m.awaitState(t, m, ring.Joining)
			require.ErrorIs(t, m.Ready(ctx, early.Fingerprint), ring.ErrChanged)
			change := m.firstChange(t)
			if m == b {
				require.Equal(t, []live.Source{{ID: a.node.ID, Partitions: change.Gained}}, change.Sources)
				require.Equal(t, change.Sources, b.Sources(change.Gained, 1))
				require.Equal(t, []peer.ID{a.node.ID}, a.Lookup(nil, 2).Serving)
				require.Equal(t, []peer.ID{a.node.ID, b.node.ID}, a.Lookup(nil, 2).Writers)
			}
			require.NoError(t, m.Ready(ctx, change.Fingerprint))
			b.awaitState(t, m, ring.Active)
			a.awaitState(t, m, ring.Active)
		}

		key, stale := a.keyOf(b), a.Table().Fingerprint()
		waiting, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		require.ErrorIs(t, b.Leave(waiting), context.DeadlineExceeded)
		require.ErrorIs(t, b.Join(ctx, options), live.ErrLeaving)
		require.ErrorIs(t, a.Ready(ctx, stale), ring.ErrChanged)
		require.Equal(t, []peer.ID{b.node.ID, a.node.ID}, a.Lookup(key, 1).Writers)

		b.node.Restart(false)
		b = attach(t, b.node)
		time.Sleep(time.Minute)
		require.Equal(t, ring.Leaving, b.stateOf(b))
		require.NoError(t, a.Ready(ctx, a.firstChange(t).Fingerprint))
		layertest.Within(t, time.Minute, "b has left", func() bool { return len(a.Table().Members()) == 1 })
		require.Zero(t, b.rings.Stats().Unconfirmed+b.rings.Stats().Failed)
	})
}

func TestLimitsAndMalformedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := layertest.New(t, 2), t.Context()
		a, options := attach(t, c.Nodes[0]), ring.DefaultOptions()
		valid := ring.NewEntry(options, 1).Encode()
		writes := []gossipstate.Mutation{{Key: ring.Prefix + "cache", Value: []byte("junk")}, {Key: ring.Prefix + "Upper", Value: valid}}
		for i := range ring.MaxRings + 1 {
			writes = append(writes, gossipstate.Mutation{Key: fmt.Sprintf("%sr%02d", ring.Prefix, i), Value: valid})
		}
		_, err := c.Nodes[1].Main.Write(ctx, writes...)
		require.NoError(t, err)
		layertest.Within(t, 20*time.Second, "the entries arrive", func() bool { return len(a.rings.Names()) == ring.MaxRings })
		require.GreaterOrEqual(t, a.rings.Stats().Malformed, uint64(3))
		require.Empty(t, a.Table().Members())

		require.ErrorIs(t, a.Join(ctx, ring.Options{}), ring.ErrInvalid)
		for _, name := range a.rings.Names() {
			r, err := a.rings.Ring(ctx, name)
			require.NoError(t, err)
			require.NoError(t, r.Join(ctx, options))
		}
		require.ErrorIs(t, a.Join(ctx, options), live.ErrTooManyRings)
		for _, err := range a.Watch(ctx, ring.MaxReplicas+1) {
			require.ErrorIs(t, err, ring.ErrInvalid)
		}
		a.node.Stop()
		require.ErrorIs(t, a.ForceLeave(ctx), replica.ErrStopped)
	})
}

func TestAWriteRuleDecidesWhoMayJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key, _, err := crypto.GenerateEd25519Key(rand.Reader)
		require.NoError(t, err)
		id, err := peer.IDFromPrivateKey(key)
		require.NoError(t, err)
		a := attach(t, layertest.New(t, 0).AddWithKey(key, func(cfg *replica.Config) { cfg.Gate, _ = replica.NewGate(id) }))
		require.NoError(t, a.Join(t.Context(), ring.DefaultOptions()))
		_, err = a.node.EditAccess(t.Context(), func(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
			return list.AllowWrite(gossipstate.ID{1}, ring.Prefix+"cache"), nil
		})
		require.NoError(t, err)
		layertest.Within(t, time.Second, "the entry no longer counts", func() bool { return len(a.Table().Members()) == 0 })
		require.ErrorIs(t, a.Join(t.Context(), ring.DefaultOptions()), live.ErrNotAllowed)
		require.NoError(t, a.Leave(t.Context()))
	})
}
