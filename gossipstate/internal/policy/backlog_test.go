package policy

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestTheRumorsOfABacklogApplyInOrder(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	self := gossipstate.Self{ID: wire.ID(key.Public().(ed25519.PublicKey)), Generation: 1}
	sign := func(message []byte) []byte { return ed25519.Sign(key, message) }
	config, now := gossipstate.DefaultConfig(wire.Domain{Network: "test", Topic: "main"}), time.Unix(1_700_000_000, 0)
	rapid.Check(t, func(t *rapid.T) {
		owner, receiver := gossipstate.New(config), gossipstate.New(config)
		var backlog Backlog
		var version wire.Version
		for range rapid.IntRange(1, 40).Draw(t, "commits") {
			change := gossipstate.Mutation{Key: fmt.Sprint(rapid.IntRange(0, 8).Draw(t, "key"))}
			if change.Delete = rapid.Bool().Draw(t, "delete"); !change.Delete {
				change.Value = make([]byte, rapid.IntRange(0, 20_000).Draw(t, "size"))
			}
			forgetBefore := rapid.SampledFrom([]uint64{0, 0, 0, 1 << 62}).Draw(t, "forgetBefore")
			pending, err := owner.Prepare(self, []gossipstate.Mutation{change}, sign, now, forgetBefore)
			if errors.Is(err, gossipstate.ErrNotFound) {
				continue
			}
			require.NoError(t, err)
			owner.Install(pending)
			pushed := owner.Updates(wire.Want{Owner: self.ID, Generation: 1, Version: version}, wire.MaxRumor)
			if len(pushed) != 1 {
				break
			}
			backlog.Add(pushed[0])
			version = pending.Digest().Version
		}
		for rumor, ok := backlog.Oldest(1); ok; rumor, ok = backlog.Oldest(1) {
			data := wire.MarshalUpdate(&rumor)
			require.LessOrEqual(t, len(data), wire.MaxRumor)
			decoded, err := wire.UnmarshalUpdate(data)
			require.NoError(t, err)
			verified, err := wire.Verify(config.Domain, decoded)
			require.NoError(t, err)
			result, err := receiver.Apply(&verified, self.ID, now)
			require.NoError(t, err)
			require.Equal(t, gossipstate.Applied, result.Outcome)
			backlog.Drop(rumor.Digest.Version)
		}
		require.Zero(t, backlog.size)
		held, _, _ := receiver.Digest(self.ID)
		require.Equal(t, version, held.Version)
	})
}

func TestABacklogKeepsOnlyTheLatestChangesOfTheLatestGeneration(t *testing.T) {
	update := func(generation wire.Generation, v wire.Version) wire.Update {
		entries := []wire.Entry{{Key: fmt.Sprint(v), Value: make([]byte, 40_000), Version: v}}
		return wire.Update{Digest: wire.Digest{Generation: generation, Version: v}, Previous: v - 1, Entries: entries}
	}
	var backlog Backlog
	for v := range wire.Version(100) {
		backlog.Add(update(1, v+1))
	}
	oldest, ok := backlog.Oldest(1)
	require.True(t, ok)
	require.Equal(t, update(1, 76), oldest)

	_, ok = backlog.Oldest(2)
	require.False(t, ok)
	backlog.Add(update(2, 101))
	oldest, _ = backlog.Oldest(2)
	require.Equal(t, update(2, 101), oldest)
}
