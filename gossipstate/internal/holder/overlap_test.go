package holder

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestASyncStopsWaitingForAnOfferedCopyOnceTheNodeHasRefusedIt(t *testing.T) {
	refused := wire.Digest{Owner: wire.ID{1}, Generation: 2, Version: 5}
	awaited := wire.Item{Owner: wire.ID{2}, Generation: 1, Version: 1}
	s := &Sync{link: &Link{Peer: &policy.Peer{}}}
	s.link.Offered = map[string][]wire.Item{"main": {refused.Item(), awaited}}

	older := refused
	older.Version--
	s.noteUnwanted("main", &older)
	require.Len(t, s.link.Offered["main"], 2, "the offered version is still on its way")

	s.noteUnwanted("main", &refused)
	require.Equal(t, []wire.Item{awaited}, s.link.Offered["main"])
}
