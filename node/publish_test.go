package node

import (
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestPublishReturnsTheLinkOrWhyThereIsNone(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "authority")
	cfg.Network.Private = true
	n := start(t, cfg)
	for _, changed := range []bool{true, false} {
		done, err := n.Publish(deadline(t), "")
		require.NoError(t, err)
		require.Equal(t, Published{Changed: changed, Link: n.link(t)}, done)
	}
	done, err := n.Publish(deadline(t), "unheld")
	require.NoError(t, err)
	require.Empty(t, done.Link)
	require.Equal(t, codeLinkUnusable, done.Warning.Code)
	_, err = n.Publish(deadline(t), "members")
	require.Error(t, err)
}

// The issuer has only just joined, and so has seen all members for the same time.
func TestLinkNamesTheMembersThatJoinedFirst(t *testing.T) {
	t.Parallel()
	servers := []*running{start(t, localConfig(t, "server"))}
	join := func(topic string) *running {
		cfg := localConfig(t, "node")
		cfg.Network.Bootstrap, cfg.Network.Topics = []string{servers[0].address()}, []string{topic}
		return start(t, cfg)
	}
	servers = append(servers, join("main"), join("main"))
	visitors, issuer := []*running{join("main"), join("main")}, join("other")
	for _, visitor := range visitors {
		issuer.awaitStatus(t, visitor.Info().ID, "alive")
	}
	ids := convert(servers, func(n *running) peer.ID { return n.Info().ID })
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		link, err := issuer.Link(t.Context(), "main")
		require.NoError(c, err)
		require.ElementsMatch(c, ids, peer.AddrInfosToIDs(link.Peers))
	}, time.Minute, 20*time.Millisecond)
}
