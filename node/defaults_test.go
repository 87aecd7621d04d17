package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/container"
)

func TestEffectiveDefaultsOfAWANNode(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		private    bool
		memory     int
		explicit   []string
		wantMemory int
	}{
		"open":              {false, 16, nil, 16},
		"private":           {true, 16, nil, container.Budget(256)},
		"another budget":    {true, 20, nil, 20},
		"explicit defaults": {true, 16, []string{"state.max_memory"}, 16},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := DefaultConfig(ProfileWAN)
			cfg.Network.Private, cfg.State.MaxMemory, cfg.Explicit = c.private, c.memory, c.explicit
			got := cfg.Effective()
			require.True(t, got.State.Keep)
			require.Equal(t, c.wantMemory, got.State.MaxMemory)
			require.Equal(t, got, got.Effective(), "the command and New both apply it")
		})
	}
}

func TestEffectiveExpandsHostsAndPorts(t *testing.T) {
	t.Parallel()
	cfg := DefaultConfig(ProfileLAN)
	cfg.Network.Listen = []string{":7", "localhost", "/ip4/10.0.0.1/tcp/1/ws"}
	require.NoError(t, cfg.Validate())
	require.Equal(t, []string{
		"/ip4/0.0.0.0/udp/7/quic-v1", "/ip4/0.0.0.0/tcp/7", "/ip6/::/udp/7/quic-v1", "/ip6/::/tcp/7",
		"/ip4/127.0.0.1/udp/4747/quic-v1", "/ip4/127.0.0.1/tcp/4747", "/ip4/10.0.0.1/tcp/1/ws",
	}, cfg.Effective().Network.Listen)
}

func TestNewRunsWithTheEffectiveConfiguration(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "node")
	cfg.Network.AnnounceAdd = []string{"127.0.0.1:7"}
	n := start(t, cfg)
	require.Contains(t, n.Addrs(), "/ip4/127.0.0.1/tcp/7/p2p/"+n.Info().ID.String())
}
