//go:build unix

package node

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	broadcast "github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/node/handler"
)

// keptFiles are the files that stay in the data directory when the node moves to another network.
var keptFiles = []string{"LOCK", "identity.key", "network.json", "network-name.json", "topics.json", "tags.json", "address", "work-runs"}

func TestEveryFileOfANodeIsSetAsideWithItsNetworkOrKept(t *testing.T) {
	t.Parallel()
	ctx, cfg := deadline(t), localConfig(t, "all")
	cfg.Network.Private = true
	first := start(t, cfg)
	require.NoError(t, first.stop())
	cfg.Consensus.Voters = []string{first.Info().ID.String()}
	cfg.Handlers = []handler.Config{
		{Name: "events", On: "broadcast:deploy", Command: []string{"true"}},
		{Name: "keys", On: "state:tea", Command: []string{"true"}},
	}
	n := start(t, cfg)

	joining := localConfig(t, "other")
	joining.Network.Invite = n.newInvite(t)
	other := start(t, joining)
	require.NoError(t, n.JoinTopic(ctx, "logs"))
	_, err := n.SetTags(ctx, TagChange{Set: map[string]string{"role": "web"}})
	require.NoError(t, err)
	consumers, err := n.Consumers("")
	require.NoError(t, err)
	_, err = consumers.Create(ctx, "reader", false)
	require.NoError(t, err)
	for _, sender := range []*running{n, other} {
		events, err := sender.Broadcaster("")
		require.NoError(t, err)
		_, err = events.Send(ctx, "deploy", nil, broadcast.SendOptions{})
		require.NoError(t, err)
	}
	other.set(t, "tea", "3")

	// These appear in the background. Waiting for them also proves that networkData spells them as their packages do.
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		assert.Subset(c, namesIn(c, cfg.DataDir), []string{"handler-cursors", "handler-journals", "event-senders", "consensus.db", "consensus.pin"})
	}, time.Minute, 10*time.Millisecond)
	running := namesIn(t, cfg.DataDir)
	require.NoError(t, n.stop())

	isTemporary := func(name string) bool { return name[0] == '.' }
	for _, name := range slices.Concat(slices.DeleteFunc(running, isTemporary), namesIn(t, cfg.DataDir)) {
		require.Contains(t, slices.Concat(networkData, keptFiles), name, "add it to networkData, or to keptFiles")
	}
}

func namesIn(t require.TestingT, dir string) (names []string) {
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}
