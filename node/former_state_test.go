package node

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/admission"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// visit runs a node once, with its network's settings changed by configure. It returns the value of tea and the network's name.
func visit(t *testing.T, cfg Config, configure func(*Config)) (tea, network string) {
	t.Helper()
	configure(&cfg)
	n := start(t, cfg)
	v, err := n.topic(t).Get(deadline(t), "tea", "")
	if err != nil {
		require.ErrorIs(t, err, replica.ErrNotFound)
	}
	require.NoError(t, n.stop())
	return string(v.Value), n.Info().Network
}

// withTea returns the configuration of a stopped node of the network test that has tea=3.
func withTea(t *testing.T) Config {
	cfg := localConfig(t, "node")
	n := start(t, cfg)
	n.set(t, "tea", "3")
	require.NoError(t, n.stop())
	return cfg
}

func named(name string) func(*Config) {
	return func(c *Config) { c.Network.Name, c.Explicit = name, []string{"network.name"} }
}

func unnamed(c *Config) { c.Network.Name = DefaultConfig(c.Profile).Network.Name }

func requireTea(t *testing.T, cfg Config, configure func(*Config), want string) {
	t.Helper()
	tea, _ := visit(t, cfg, configure)
	require.Equal(t, want, tea)
}

func TestOpenNodeWithoutANameStaysInItsNetwork(t *testing.T) {
	t.Parallel()
	cfg := withTea(t)
	tea, network := visit(t, cfg, unnamed)
	require.Equal(t, []string{"3", "test"}, []string{tea, network})
	require.Empty(t, formerDirs(t, cfg.DataDir))

	tea, network = visit(t, cfg, named("main"))
	require.Equal(t, []string{"", "main"}, []string{tea, network})
}

func TestGoingBackRestoresTheState(t *testing.T) {
	t.Parallel()
	feed := startFeed(t, 1, func(c *Config) { c.Network.Name = "feed" })[0]
	for name, mistake := range map[string]func(*Config){
		"another name":          named("tset"),
		"a new private network": func(c *Config) { c.Network.Name, c.Network.Private = "other", true },
		"a link to a feed":      func(c *Config) { unnamed(c); c.Network.Link = feed.link(t) },
		"an invite":             func(c *Config) { unnamed(c); c.Network.Invite = feed.newInvite(t) },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := withTea(t)
			for range 2 {
				requireTea(t, cfg, mistake, "")
				requireTea(t, cfg, named("test"), "3")
				require.False(t, cfg.IsPrivate())
				require.Len(t, formerDirs(t, cfg.DataDir), 1)
			}
		})
	}
}

func TestEachNetworkGetsItsOwnStateBack(t *testing.T) {
	t.Parallel()
	cfg := withTea(t)
	other := cfg
	other.Network.Name, other.Network.Private = "other", true
	n := start(t, other)
	n.set(t, "tea", "4")
	require.NoError(t, n.stop())
	requireTea(t, cfg, named("test"), "3")
	requireTea(t, cfg, named("third"), "")
	requireTea(t, cfg, named("other"), "4")
	require.True(t, cfg.IsPrivate(), "the keys of a private network come back with its authorities")
}

// Release 0.7 gave a node that came back to its network an empty store.
func TestStoreWithoutKeysYieldsToTheOneThatWasSetAside(t *testing.T) {
	t.Parallel()
	for _, later := range []string{"", "4"} {
		cfg := withTea(t)
		former, err := cfg.networkFiles().SetAside("")
		require.NoError(t, err)
		hidden := filepath.Join(t.TempDir(), "hidden")
		require.NoError(t, os.Rename(former, hidden))
		n := start(t, cfg)
		want := "3"
		if later != "" {
			n.set(t, "tea", later)
			want = later
		}
		require.NoError(t, n.stop())
		require.NoError(t, os.Rename(hidden, former))
		requireTea(t, cfg, unnamed, want)
		requireTea(t, cfg, unnamed, want)
	}
}

func TestNodeThatHasJoinedAnEmptyNetworkLeavesItsTrialKeysAside(t *testing.T) {
	t.Parallel()
	open, feed := start(t, localConfig(t, "open")), startFeed(t, 1, func(*Config) {})[0]
	for name, join := range map[string]func(*Config){
		"link":   func(c *Config) { c.Network.Link = open.link(t) },
		"invite": func(c *Config) { c.Network.Invite = feed.newInvite(t) },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := withTea(t)
			requireTea(t, cfg, join, "")
			requireTea(t, cfg, join, "")
			requireTea(t, cfg, named("test"), "")
		})
	}
}

func TestNewIdentityDoesNotTakeTheStateOfTheOldOne(t *testing.T) {
	t.Parallel()
	cfg := withTea(t)
	requireTea(t, cfg, named("other"), "")
	require.NoError(t, os.Remove(cfg.IdentityPath()))
	_, err := makeIdentity(cfg.IdentityPath(), testseed.Reader(t))
	require.NoError(t, err)
	requireTea(t, cfg, named("test"), "")
}

func TestInterruptedMoveLeavesTheStateWhole(t *testing.T) {
	t.Parallel()
	for _, moved := range [][]string{nil, {"consensus.pin"}, {"consensus.pin", storeFile}} {
		cfg := withTea(t)
		pin := cfg.InDataDir("consensus.pin")
		require.NoError(t, os.WriteFile(pin, []byte("group"), 0o600))
		former, err := cfg.networkFiles().SetAside("")
		require.NoError(t, err)
		for _, name := range networkData {
			if _, missing := os.Stat(filepath.Join(former, name)); missing == nil && !slices.Contains(moved, name) {
				require.NoError(t, os.Rename(filepath.Join(former, name), cfg.InDataDir(name)))
			}
		}
		require.NoError(t, os.WriteFile(cfg.InDataDir("network-move.json"), []byte(`"`+filepath.Base(former)+`"`), 0o600))

		requireTea(t, cfg, unnamed, "3")
		require.FileExists(t, pin)
		require.Empty(t, formerDirs(t, cfg.DataDir))
	}
}

func TestStartRemovesFormerDirectoriesThatHoldOnlyCopies(t *testing.T) {
	t.Parallel()
	cfg := withTea(t)
	identity, err := os.ReadFile(cfg.InDataDir("identity.key"))
	require.NoError(t, err)
	var kept []string
	for name, files := range map[string]map[string]string{
		"empty":         {},
		"half copied":   {"identity.key": string(identity), admission.NameFile + "~": "te"},
		"kept cursors":  {"identity.key": string(identity), "event-senders": "state"},
		"kept identity": {"identity.key": "an earlier one"},
		"kept notes":    {"notes.txt": "a user's"},
	} {
		dir := cfg.InDataDir("former-network-" + name)
		require.NoError(t, os.Mkdir(dir, 0o700))
		for file, content := range files {
			require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(content), 0o600))
		}
		if strings.HasPrefix(name, "kept") {
			kept = append(kept, dir)
		}
	}
	requireTea(t, cfg, unnamed, "3")
	require.ElementsMatch(t, kept, formerDirs(t, cfg.DataDir))
	require.FileExists(t, cfg.InDataDir(filepath.Join("former-network-kept cursors", "identity.key")))
}

func TestPrivateMemberRefusesAMereChangeOfName(t *testing.T) {
	t.Parallel()
	members := startFeed(t, 2, func(*Config) {})
	members[0].set(t, "tea", "3")
	members[1].awaitValue(t, "tea", "3")
	authorities := members[0].cfg.Network.Authorities
	for _, member := range members {
		require.NoError(t, member.stop())
		cfg := localConfig(t, "member")
		cfg.DataDir, cfg.Network.Name, cfg.Network.Authorities = member.cfg.DataDir, "tset", authorities
		_, err := New(cfg, Options{})
		requireCode(t, err, CodeBadConfig, ExitUsage)
		require.Empty(t, formerDirs(t, cfg.DataDir))
		require.Equal(t, []string{"3"}, storedTea(t, cfg.DataDir))
	}

	cfg := localConfig(t, "stranger")
	cfg.Network.Authorities = authorities
	visit(t, cfg, named("tset"))
	_, network := visit(t, cfg, named("test"))
	require.Equal(t, "test", network, "it can correct its typo")
}

func TestStoreWithoutALinkRecordAcceptsItsLink(t *testing.T) {
	t.Parallel()
	replaced := start(t, localConfig(t, "replaced"))
	link := replaced.link(t)
	require.NoError(t, replaced.stop())
	successor := start(t, localConfig(t, "successor"))
	successor.set(t, "tea", "3")
	member := localConfig(t, "member")
	member.DataDir = dirAfter(t, "3", func(c *NetworkConfig) { c.Bootstrap = []string{successor.address()} })

	for _, cfg := range []Config{member, withTea(t)} {
		st := openStoreIn(t, cfg.DataDir)
		require.NoError(t, st.SetLocal("link", nil))
		require.NoError(t, st.Close())
		require.NoError(t, os.Remove(cfg.InDataDir(admission.NameFile)))
		for range 2 {
			requireTea(t, cfg, func(c *Config) { c.Network.Link = link }, "3")
		}
	}
}

func TestOwnLinkKeepsTheOtherFilesOfANodeThatHasLostItsStore(t *testing.T) {
	t.Parallel()
	publisher := start(t, localConfig(t, "publisher"))
	publisher.set(t, "tea", "3")
	cfg := localConfig(t, "joiner")
	cfg.Network.Link = publisher.link(t)
	cfg.DataDir = dirAfter(t, "3", func(c *NetworkConfig) { c.Link = cfg.Network.Link })
	require.NoError(t, os.Remove(cfg.InDataDir(storeFile)))
	start(t, cfg).awaitValue(t, "tea", "3")
	require.Empty(t, formerDirs(t, cfg.DataDir), "a voter's log would have gone there")
}
