package replica

import (
	"crypto/ed25519"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// signedParts returns the updates of an owner with 1,000 values of 1,000 bytes.
func signedParts(t *testing.T) []wire.Update {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	self := gossipstate.Self{ID: wire.ID(key.Public().(ed25519.PublicKey)), Generation: 1}
	var mutations []gossipstate.Mutation
	for i := range 1000 {
		mutations = append(mutations, gossipstate.Mutation{Key: fmt.Sprint("key/", i), Value: make([]byte, 1000)})
	}
	state := gossipstate.New(gossipstate.DefaultConfig(wire.Domain{Network: "test", Topic: "main"}))
	pending, err := state.Prepare(self, mutations, func(m []byte) []byte { return ed25519.Sign(key, m) }, time.Now(), 0)
	require.NoError(t, err)
	state.Install(pending)
	return state.Updates(wire.Want{Owner: self.ID}, wire.MaxFrame)
}

func TestSnapshotReaderVerifiesWhatItDoesNotKeep(t *testing.T) {
	one := func(_, key string) bool { return key == "key/7" }
	all := func(_, _ string) bool { return true }
	for name, tt := range map[string]struct {
		options       ReadOptions
		entries, held int // in the end, and whole parts on the way
		tooLarge      bool
	}{
		"whole":               {ReadOptions{}, 1000, 4, false},
		"whole and too large": {ReadOptions{MaxMemory: 1 << 20}, 0, 0, true},
		"one key":             {ReadOptions{Keep: one, MaxMemory: 2 << 10}, 1, 0, false},
		"too many keys":       {ReadOptions{Keep: all, MaxMemory: 512 << 10}, 0, 0, true},
	} {
		read := func(parts []wire.Update) (*Snapshot, error) {
			r := NewSnapshotReader("test", "main", tt.options)
			for i := range parts {
				require.NoError(t, r.Add(wire.MarshalUpdate(&parts[i])), name)
				require.LessOrEqual(t, len(r.parts), tt.held, name)
			}
			return r.Finish(time.Time{})
		}
		parts := signedParts(t)
		s, err := read(parts)
		require.NoError(t, err, name)
		require.Len(t, s.Entries(""), tt.entries, name)
		require.Equal(t, tt.tooLarge, s.tooLarge(), name)
		require.Equal(t, parts[0].Digest, s.Digest(), name)

		parts[1].Entries[0].Value[0] ^= 1
		_, err = read(parts)
		require.ErrorIs(t, err, gossipstate.ErrRootMismatch, name)
	}
}
