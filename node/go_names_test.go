package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

func TestGoNamesReplaceOnlySettings(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"stop that process, or use --listen /ip4/127.0.0.1/tcp/0": "stop that process, or use Config.Network.Listen /ip4/127.0.0.1/tcp/0",
		"raise state.max_memory.":                                 "raise Config.State.MaxMemory.",
		"work.program[1].name: use another --home":                "Config.Work.Programs[1].name: use another Config.DataDir",
		"run 'p2pnode access grant X --authority'; or --invite":   "run 'p2pnode access grant X --authority'; or Config.Network.Invite",
		`cannot open /srv/node.name for the key "network.name"`:   `cannot open /srv/node.name for the key "network.name"`,
		"the service of this profile":                             "the service of this profile",
	} {
		require.Equal(t, want, withGoNames(text))
	}
}

func TestOnlyStartNamesGoFields(t *testing.T) {
	t.Parallel()
	cfg := DefaultConfig(ProfileLocal)
	cfg.State.MaxMemory = 1
	_, err := New(cfg, Options{})
	require.ErrorContains(t, err, "state.max_memory = 1")
	_, err = Start(t.Context(), cfg, Options{})
	require.ErrorContains(t, err, "Config.State.MaxMemory = 1")
	require.ErrorAs(t, err, new(*ConfigError))

	first, err := Start(t.Context(), DefaultConfig(ProfileLocal), Options{keySource: testseed.Reader(t)})
	require.NoError(t, err)
	defer first.Close()
	cfg = DefaultConfig(ProfileLocal)
	cfg.Work.Threads = -1
	require.ErrorContains(t, first.Reload(t.Context(), cfg), "Config.Work.Threads")

	cfg = DefaultConfig(ProfileLocal)
	cfg.Network.Listen, cfg.Network.ListenStrict = []string{first.Info().Listen[0].String()}, true
	_, err = Start(t.Context(), cfg, Options{})
	var failed *Error
	require.ErrorAs(t, err, &failed)
	require.Contains(t, failed.Hint, "Config.Network.Listen")
	require.NotContains(t, failed.Hint, "--")
}
