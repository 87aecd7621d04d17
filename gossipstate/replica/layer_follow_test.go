package replica_test

// This file tests package layer, and what replica offers to the layers.

import (
	"crypto/rand"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer/layertest"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

const layerPrefix = gossipstate.LayerPrefix + "test"

// writePair sets two keys to the same value in one commit.
func writePair(t *testing.T, n *layertest.Node, value int) {
	b := fmt.Append(nil, value)
	_, err := n.Main.Write(t.Context(), gossipstate.Mutation{Key: layerPrefix + "/a", Value: b}, gossipstate.Mutation{Key: layerPrefix + "/b", Value: b})
	require.NoError(t, err)
}

func TestFollowYieldsWholeCommitsAndEndsWithTheLatest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 2)
		reader, writer := c.Nodes[0], c.Nodes[1]
		batches := 0
		for batch, err := range layer.Follow(t.Context(), reader.Replica, reader.Main, layerPrefix) {
			require.NoError(t, err)
			if batches++; batches == 1 {
				require.Empty(t, batch)
				c.Partition(writer)
				writePair(t, writer, 0)
				time.Sleep(time.Minute)
				c.Heal()
				go func() {
					for i := range 200 {
						writePair(t, writer, i+1)
						time.Sleep(7 * time.Millisecond)
					}
				}()
			}
			if len(batch) == 0 {
				continue
			}
			require.Equal(t, writer.ID, batch[0].ID)
			values := batch[0].Values
			if len(values) == 0 {
				require.Greater(t, batches, 2)
				return
			}
			require.Equal(t, values[0].Value, values[1].Value)
			if string(values[0].Value) == "200" {
				writer.Stop()
				layertest.Within(t, time.Minute, "the writer can be forgotten", func() bool {
					_, err := reader.Forget(t.Context(), writer.ID)
					return err == nil
				})
			}
		}
	})
}

func TestWriteRuleLimitsTheContributorsToALayer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key, _, err := crypto.GenerateEd25519Key(rand.Reader)
		require.NoError(t, err)
		id, err := peer.IDFromPrivateKey(key)
		require.NoError(t, err)
		authority := layertest.New(t, 0).AddWithKey(key, func(cfg *replica.Config) { cfg.Gate, _ = replica.NewGate(id) })
		writePair(t, authority, 1)
		require.False(t, authority.Contributes(replica.PeerOf(gossipstate.ID{1}), layerPrefix), "a non-member")
		ruled := false
		for batch, err := range layer.Follow(t.Context(), authority.Replica, authority.Main, layerPrefix) {
			require.NoError(t, err)
			if len(batch) == 1 && !authority.Contributes(id, layerPrefix) {
				require.True(t, ruled)
				require.True(t, authority.Contributes(id, layerPrefix+"2"), "the rule is for exactly one prefix")
				return
			}
			ruled = true
			_, err = authority.EditAccess(t.Context(), func(a *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
				return a.AllowWrite(gossipstate.ID{1}, layerPrefix), nil
			})
			require.NoError(t, err)
		}
	})
}

func TestAStreamReachesAMemberAfterItsRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := layertest.New(t, 2)
		a, b := c.Nodes[0], c.Nodes[1]
		before, err := b.Generation(t.Context())
		require.NoError(t, err)
		b.Restart(true)
		after, err := b.Generation(t.Context())
		require.NoError(t, err)
		require.Greater(t, after, before)
		b.Host().SetStreamHandler("/test/1", func(s network.Stream) {
			_, _ = s.Write([]byte(b.Network()))
			s.Close()
		})
		s, err := a.Stream(t.Context(), b.ID, "/test/1")
		require.NoError(t, err)
		answer, err := io.ReadAll(s)
		require.NoError(t, err)
		require.Equal(t, "test", string(answer))
		s.Close()
	})
}

func TestFollowEndsWhenTheReplicaStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := layertest.New(t, 1).Nodes[0]
		var errs []error
		for _, err := range layer.Follow(t.Context(), n.Replica, n.Main, layerPrefix) {
			if errs = append(errs, err); len(errs) == 1 {
				n.Stop()
			}
		}
		require.Len(t, errs, 2)
		require.ErrorIs(t, errs[1], replica.ErrStopped)
	})
}
