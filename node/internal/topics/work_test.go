package topics

import (
	"crypto/ed25519"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/description"
	"github.com/p2pnode/p2pnode/nonce"
)

func TestSuspectWorkerKeepsItsWorkUntilItIsDead(t *testing.T) {
	var members []replica.Member
	var ids []nonce.Worker
	for i, status := range []string{"alive", "suspect", "dead", "left", ""} {
		seed := [ed25519.SeedSize]byte{byte(i)}
		owner := [32]byte(ed25519.NewKeyFromSeed(seed[:]).Public().(ed25519.PublicKey))
		members = append(members, replica.Member{ID: replica.PeerOf(owner), Status: status, Tags: map[string]string{description.WorkTag: "true"}})
		ids = append(ids, nonce.Worker{ID: owner})
	}
	require.Equal(t, ids[:2], workersOf(members))
	members[0].Tags = nil
	require.Equal(t, ids[1:2], workersOf(members), "who does not offer to work is none")
}
