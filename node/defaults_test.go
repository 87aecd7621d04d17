package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/container"
)

func TestDefaultBudgetFollowsWhoCanJoin(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		configure func(*Config)
		want      int
	}{
		"unlisted":          {func(*Config) {}, container.Budget(256)},
		"open":              {func(c *Config) { c.Network.Open = true }, 16},
		"private":           {func(c *Config) { c.Network.Open, c.Network.Private = true, true }, container.Budget(256)},
		"another budget":    {func(c *Config) { c.Network.Open, c.State.MaxMemory = true, 20 }, 20},
		"explicit defaults": {func(c *Config) { c.Network.Open, c.Explicit = true, []string{"state.max_memory"} }, 256},
	} {
		for _, profile := range []string{ProfileLocal, ProfileLAN, ProfileWAN} {
			cfg := DefaultConfig(profile)
			c.configure(&cfg)
			got := cfg.Effective()
			require.True(t, got.State.Keep)
			require.Equal(t, c.want, got.State.MaxMemory, "%s, %s", name, profile)
			require.Equal(t, got, got.Effective(), "the command and New both apply it")
		}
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
