package node

import (
	"crypto/ed25519"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/nonce"
)

func TestASuspectKeepsItsWorkUntilItIsDead(t *testing.T) {
	var members []replica.Member
	var ids []nonce.Worker
	for i, status := range []string{"alive", "suspect", "dead", "left", ""} {
		seed := [ed25519.SeedSize]byte{byte(i)}
		owner := [32]byte(ed25519.NewKeyFromSeed(seed[:]).Public().(ed25519.PublicKey))
		members = append(members, replica.Member{ID: replica.PeerOf(owner), Status: status, Tags: map[string]string{workTag: "true"}})
		ids = append(ids, nonce.Worker{ID: owner})
	}
	require.Equal(t, ids[:2], workersOf(members))
	members[0].Tags = nil
	require.Equal(t, ids[1:2], workersOf(members), "who does not offer to work is none")
}

func TestTheFirstPublicationHoldsTheAddresses(t *testing.T) {
	n, err := New(localConfig(t, "a"), Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	stopped := make(chan error, 1)
	go func() { stopped <- n.replica.Run(t.Context()) }() // alone, so that nothing publishes a second time
	defer func() { require.NoError(t, errors.Join(n.replica.Close(), <-stopped)) }()
	_, err = n.replica.Generation(deadline(t)) // waits for the first publication
	require.NoError(t, err)

	members, err := n.Topic(wire.Members)
	require.NoError(t, err)
	record, err := members.Get(deadline(t), addrsKey, "")
	require.NoError(t, err)
	require.ElementsMatch(t, n.host.Addrs(), addrsOf(record))
}
