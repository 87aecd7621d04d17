package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/handler"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// background starts a node with Start.
func background(t *testing.T, cfg Config) *running {
	t.Helper()
	ctx, cancel := context.WithCancel(deadline(t))
	defer cancel() // it bounds only the start
	n, err := Start(ctx, cfg, Options{keySource: testseed.Reader(t)})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	return &running{n, n.Close}
}

func TestANodeInMemoryWorksAndTouchesNoFile(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("tags.json", []byte(`{"set":{"stray":"true"}}`), 0o600))
	ctx := deadline(t)
	a, b := background(t, DefaultConfig(ProfileLocal)), background(t, DefaultConfig(ProfileLocal))
	require.NotContains(t, a.Tags().Current, "stray")
	_, err := a.topic(t).Set(ctx, "color", []byte("teal"), replica.WriteOptions{})
	require.NoError(t, err)
	require.NoError(t, b.Join(ctx, a.Addrs()...))
	color, err := b.topic(t).Get(ctx, "color", "")
	require.NoError(t, err)
	require.Equal(t, "teal", string(color.Value))

	_, err = b.SetTags(ctx, TagChange{Set: map[string]string{"role": "db"}})
	require.NoError(t, err)
	for e, err := range a.Replica().FollowMembers(ctx) {
		require.NoError(t, err)
		if e.New.Tags["role"] == "db" && len(e.New.Addrs) > 0 {
			require.Equal(t, b.Info().Name, e.New.Name)
			break
		}
	}
	require.Equal(t, CheckOK, statuses(b.Readiness(t.Context()))["storage"])
	require.Equal(t, CheckOK, b.ownKeyCheck().Status)
	_, err = b.Status(ctx)
	require.NoError(t, err)
	require.NotEmpty(t, b.Metrics())
	_, err = b.Consumers("")
	require.ErrorContains(t, err, "need a data directory")

	require.NoError(t, b.Close())
	require.ErrorIs(t, b.Join(ctx, a.Addrs()...), replica.ErrStopped)
	feature.WaitUntil(ctx, time.Second, func() bool { return len(a.host.Network().Peers()) == 0 }) // or a spends seconds on notifying b
	require.NoError(t, a.Close())
	files, err := filepath.Glob("*")
	require.NoError(t, err)
	require.Equal(t, []string{"tags.json"}, files)
}

func TestANodeInMemoryCanKeepItsKey(t *testing.T) {
	t.Parallel()
	cfg := DefaultConfig(ProfileLocal)
	cfg.Node.IdentityFile = filepath.Join(t.TempDir(), "key")
	first := background(t, cfg)
	require.NoError(t, first.Close())
	require.Equal(t, first.Info().ID, background(t, cfg).Info().ID)
}

func TestANodeInMemoryRejectsSettingsThatNeedFiles(t *testing.T) {
	t.Parallel()
	voter := background(t, DefaultConfig(ProfileLocal)).Info().ID.String()
	for _, set := range []func(*Config){
		func(c *Config) { c.Consensus.Voters = []string{voter} },
		func(c *Config) { c.Handlers = []handler.Config{{Name: "h", On: "member:*", Command: []string{"true"}}} },
	} {
		cfg := DefaultConfig(ProfileLocal)
		set(&cfg)
		_, err := Start(deadline(t), cfg, Options{})
		requireCode(t, err, CodeBadConfig, ExitUsage)
		require.ErrorContains(t, err, "need a data directory")
	}
}

func TestARelativeDataDirectoryIsResolvedOnce(t *testing.T) {
	home := t.TempDir()
	t.Chdir(home)
	cfg := DefaultConfig(ProfileLocal)
	cfg.DataDir = "data"
	n := background(t, cfg)
	t.Chdir(t.TempDir())
	_, err := n.SetTags(deadline(t), TagChange{Set: map[string]string{"role": "db"}})
	require.NoError(t, err)
	require.NoError(t, n.Close())

	t.Chdir(home)
	again := background(t, cfg)
	require.Equal(t, n.Info().ID, again.Info().ID)
	require.Equal(t, "db", again.Tags().Current["role"])
	require.NoError(t, again.Close())
}

func TestJoinNeedsOneGoodSeedAndExplainsBadOnes(t *testing.T) {
	t.Parallel()
	ctx := deadline(t)
	other := DefaultConfig(ProfileLocal)
	other.Network.Name = "other"
	n, good, foreign := background(t, DefaultConfig(ProfileLocal)), background(t, DefaultConfig(ProfileLocal)), background(t, other)
	gone := background(t, DefaultConfig(ProfileLocal))
	require.NoError(t, gone.Close())
	impostor := good.Info().Listen[0].String() + "/p2p/" + gone.Info().ID.String()

	require.NoError(t, n.Join(ctx))
	require.NoError(t, n.Join(ctx, n.Addrs()...))
	var malformed *bootstrap.AddrError
	require.ErrorAs(t, n.Join(ctx, "127.0.0.256"), &malformed)
	var failed *Error
	require.ErrorAs(t, n.Join(ctx, impostor), &failed)
	require.Equal(t, CodePeerUnreachable, failed.Code)
	require.NoError(t, n.Join(ctx, slices.Concat([]string{impostor}, good.Addrs())...))
	require.ErrorContains(t, n.Join(ctx, foreign.Addrs()...), `belongs to network "other"`)
}

func TestCloseOfANodeThatRunsAnnouncesItsDeparture(t *testing.T) {
	t.Parallel()
	ctx := deadline(t)
	stays, err := Start(ctx, DefaultConfig(ProfileLocal), Options{keySource: testseed.Reader(t)})
	require.NoError(t, err)
	defer stays.Close()
	n, err := New(DefaultConfig(ProfileLocal), Options{keySource: testseed.Reader(t)})
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	<-n.Ready()
	require.NoError(t, n.Join(ctx, stays.Addrs()...))
	require.NoError(t, n.Close())
	require.NoError(t, <-ended)
	require.ErrorIs(t, n.Run(ctx), replica.ErrStopped)
	status, err := stays.Status(ctx)
	require.NoError(t, err)
	require.Equal(t, MemberCount{Alive: 1, Left: 1}, status.Members)
}
