package node

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/node/internal/description"
)

func TestReloadKeepsChangedTagsAndIsAllOrNothing(t *testing.T) {
	t.Parallel()
	cfg := taggedConfig(t, map[string]string{"role": "db", "zone": "eu", "old": "1"})
	n := start(t, cfg)
	ctx := deadline(t)
	_, err := n.SetTags(ctx, TagChange{Set: map[string]string{"role": "spare", "note": strings.Repeat("x", 300)}, Delete: []string{"zone"}})
	require.NoError(t, err)

	cfg.Node.Tags, cfg.Work.Enabled = map[string]string{"role": "web", "zone": "us", "new": "2"}, true
	require.NoError(t, n.Reload(ctx, cfg))
	want := Tags{
		Current:    map[string]string{"role": "spare", "note": strings.Repeat("x", 300), "new": "2", "work": "true"},
		Configured: map[string]string{"role": "web", "zone": "us", "new": "2", "work": "true"},
	}
	require.Equal(t, want, n.Tags())
	require.Contains(t, n.published(t)[description.TagsKey], `"work":"true"`)

	cfg.Node.Tags, cfg.Work.Enabled = map[string]string{"large": strings.Repeat("x", 300)}, false
	cfg.Network.Bootstrap = start(t, localConfig(t, "b")).Addrs()
	requireCode(t, n.Reload(ctx, cfg), CodeValidation, ExitUsage)
	require.Equal(t, want, n.Tags())
	require.Zero(t, n.bootstrap.State().Wanted)
}

func TestReloadReplacesTheBootstrapPeers(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "a")
	n, seed := start(t, cfg), start(t, localConfig(t, "b"))
	cfg.Network.Bootstrap = seed.Addrs()
	require.NoError(t, n.Reload(deadline(t), cfg))
	require.Eventually(t, func() bool { return n.bootstrap.State().Connected == 1 }, 2*time.Minute, 10*time.Millisecond)
	dials := n.bootstrap.Counters().OK
	require.NotZero(t, dials)

	cfg.Network.Bootstrap = nil
	require.NoError(t, n.Reload(deadline(t), cfg))
	require.Zero(t, n.bootstrap.State().Wanted)
	require.GreaterOrEqual(t, n.bootstrap.Counters().OK, dials)
	require.Eventually(t, func() bool { return !conns.Held(n.host, seed.Info().ID).Has(conns.Bootstrap) }, 2*time.Minute, 10*time.Millisecond)
}
