package public

import (
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

func TestPure(t *testing.T) { puretest.Check(t, ".") }

var (
	key       = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	authority = wire.ID(key.Public().(ed25519.PublicKey))
	now       = time.UnixMilli(1000)
)

func sign(message []byte) []byte { return ed25519.Sign(key, message) }

// sealed returns the members topic of an authority that has written edit, and then its seal.
func sealed(t *testing.T, edit ...gossipstate.Mutation) *gossipstate.State {
	s := gossipstate.New(gossipstate.DefaultConfig(wire.Domain{Network: "test", Topic: wire.Members}))
	commit := func(mutations ...gossipstate.Mutation) {
		p, err := s.Prepare(gossipstate.Self{ID: authority, Generation: 1}, mutations, sign, now, 0)
		require.NoError(t, err)
		s.Install(p)
	}
	commit(edit...)
	commit(gossipstate.Mutation{Key: SealKey, Value: Seal(s, "test", authority, sign)})
	require.Nil(t, Seal(s, "test", authority, sign))
	return s
}

func TestSealCoversExactlyThePublicEntries(t *testing.T) {
	var edit []gossipstate.Mutation
	for i := range 100 {
		for _, prefix := range []string{"access/write/", "access/invite/", "access/log/", "access/name/", "access/new/", "node."} {
			edit = append(edit, gossipstate.Mutation{Key: fmt.Sprint(prefix, i), Delete: i%3 == 0, Clock: 1})
		}
	}
	list := List(sealed(t, edit...), authority)
	require.Len(t, list.Entries, 100)
	apply := func() error {
		v, err := wire.Verify(Domain("test"), list)
		require.NoError(t, err)
		_, err = gossipstate.New(gossipstate.DefaultConfig(Domain("test"))).Apply(&v, authority, now)
		return err
	}
	require.NoError(t, apply())
	_, err := wire.Verify(wire.Domain{Network: "test", Topic: "access"}, list)
	require.ErrorIs(t, err, wire.ErrBadSignature)
	list.Entries = list.Entries[1:]
	require.ErrorIs(t, apply(), gossipstate.ErrRootMismatch, "a member cannot leave a rule out")
}

// The example in section 20 of the protocol.
func TestSealVector(t *testing.T) {
	list := List(sealed(t, gossipstate.Mutation{Key: "access/publish/prices"}), authority)
	require.Equal(t, "fd0fe96846f190e1bcbdbd69ea59c8be42352b7ebf924392520b6ec9fa811813"+
		"166521721c91e9471517724f372dec7d5f7e30a1af8ca8b3e0538f847b788d0b", hex.EncodeToString(list.Signed.Signature))
}
