package main

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
)

// load loads a configuration as run does, with env as the only P2PNODE_ variables.
func load(t *testing.T, file string, env map[string]string, args ...string) (node.Config, string, error) {
	t.Helper()
	for _, pair := range os.Environ() {
		if name, _, _ := strings.Cut(pair, "="); strings.HasPrefix(name, config.EnvPrefix) {
			t.Setenv(name, "")
		}
	}
	for name, value := range env {
		t.Setenv(name, value)
	}
	home := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(home, "config.toml"), []byte(file), 0o644))
	var errs bytes.Buffer
	a := &app{err: &errs, home: home}
	flags := pflag.NewFlagSet("run", pflag.ContinueOnError)
	config.AddFlags(flags)
	require.NoError(t, flags.Parse(args))
	cfg, err := a.loadConfig("", flags)
	return cfg, errs.String(), err
}

func TestSettingPrecedenceIsFlagEnvironmentFileProfile(t *testing.T) {
	file := "profile = \"wan\"\n[network]\nname = \"file\"\nlow_peers = 3\ntopics = [\"file\"]\n[membership]\nbeat_interval = \"1s\"\n"
	cfg, said, err := load(t, file, map[string]string{
		"P2PNODE_NETWORK_NAME": "env", "P2PNODE_NETWORK_TOPICS": "one,two", "P2PNODE_NODE_TAGS": "zone=eu,rack=7",
		"P2PNODE_GOSSIP_ANTI_ENTROPY": "30s", "P2PNODE_MEMBERSHIP_PHI_SUSPECT": "9", "P2PNODE_WORK_ENABLED": "true",
	}, "--network", "flag", "--listen", "/ip4/127.0.0.1/tcp/1", "--listen", "/ip4/127.0.0.1/tcp/2")
	require.NoError(t, err)
	require.Empty(t, said)
	require.Equal(t, "flag", cfg.Network.Name)
	require.Equal(t, []string{"one", "two"}, cfg.Network.Topics)
	require.Equal(t, map[string]string{"zone": "eu", "rack": "7"}, cfg.Node.Tags)
	require.Equal(t, 30*time.Second, cfg.Gossip.AntiEntropy)
	require.Equal(t, 9.0, cfg.Membership.PhiSuspect)
	require.True(t, cfg.Work.Enabled)
	require.Equal(t, time.Second, cfg.Membership.BeatInterval)
	require.Equal(t, 3, cfg.Network.LowPeers)
	require.Equal(t, []string{"/ip4/127.0.0.1/tcp/1", "/ip4/127.0.0.1/tcp/2"}, cfg.Network.Listen, "repeated flags add up")
	require.False(t, cfg.Network.MDNS, "profile wan, named in the file")
}

func TestQuietModeIsSetByFlagEnvironmentOrFile(t *testing.T) {
	for _, c := range []struct {
		file string
		env  map[string]string
		args []string
		want bool
	}{
		{},
		{file: "[membership]\nquiet = true\n", want: true},
		{env: map[string]string{"P2PNODE_MEMBERSHIP_QUIET": "true"}, want: true},
		{args: []string{"--quiet-node"}, want: true},
		{env: map[string]string{"P2PNODE_MEMBERSHIP_QUIET": "true"}, args: []string{"--quiet-node=false"}},
	} {
		cfg, said, err := load(t, c.file, c.env, c.args...)
		require.NoError(t, err)
		require.Empty(t, said)
		require.Equal(t, c.want, cfg.Membership.Quiet)
	}
}

func TestListFromFlagReplacesListFromEnvironment(t *testing.T) {
	cfg, _, err := load(t, "", map[string]string{"P2PNODE_NETWORK_TOPICS": "one,two"}, "--topic", "three")
	require.NoError(t, err)
	require.Equal(t, []string{"three"}, cfg.Network.Topics)
}

func TestTagsOfTheEnvironmentReplaceThoseOfTheFile(t *testing.T) {
	cfg, _, err := load(t, "[node.tags]\na = \"1\"\n", map[string]string{"P2PNODE_NODE_TAGS": "b=2"})
	require.NoError(t, err)
	require.Equal(t, map[string]string{"b": "2"}, cfg.Node.Tags)
}

func TestTagFlagsReplaceAllOtherTags(t *testing.T) {
	cfg, _, err := load(t, "[node.tags]\na = \"1\"\n", map[string]string{"P2PNODE_NODE_TAGS": "b=2"}, "--tag", "c=3,4", "--tag", "d=5")
	require.NoError(t, err)
	require.Equal(t, map[string]string{"c": "3,4", "d": "5"}, cfg.Node.Tags)
}

func TestLineOfSettingIsFoundInEveryTOMLForm(t *testing.T) {
	for file, line := range map[string]int{
		"\n[node]\ntags = { a = \"1\" }\n":    3,
		"\n[node]\n\ntags.a = \"1\"\n":        4,
		"\n[node.tags]\na = \"1\"\n":          2,
		"node.name = \"x\"\nnode.tags = {}\n": 2,
	} {
		require.Equal(t, line, config.LinesOf([]byte(file))["node.tags"], file)
	}
}

func TestProfileIsSetByFlagEnvironmentOrFile(t *testing.T) {
	for _, c := range []struct {
		file string
		env  map[string]string
		args []string
	}{
		{"profile = \"local\"", nil, nil},
		{"profile = \"wan\"", map[string]string{"P2PNODE_PROFILE": "local"}, nil},
		{"profile = \"wan\"", map[string]string{"P2PNODE_PROFILE": "lan"}, []string{"--profile", "local"}},
	} {
		cfg, _, err := load(t, c.file, c.env, c.args...)
		require.NoError(t, err)
		require.Equal(t, node.ProfileLocal, cfg.Profile)
		require.True(t, cfg.Work.Enabled)
	}
}

func TestAPISocketPathIsMadeAbsolute(t *testing.T) {
	here, err := os.Getwd()
	require.NoError(t, err)
	for given, want := range map[string]string{
		"unix:x.sock": "unix:" + filepath.Join(here, "x.sock"), "unix:/run/x.sock": "unix:/run/x.sock", "unix:///run/x.sock": "unix:/run/x.sock",
	} {
		cfg, _, err := load(t, "", nil, "--api", given)
		require.NoError(t, err)
		require.Equal(t, want, cfg.API.Listen)
	}
}

func TestEmptyConfigurationYieldsDefaults(t *testing.T) {
	cfg, said, err := load(t, "", map[string]string{"P2PNODE_NETWORK_NAME": ""})
	require.NoError(t, err)
	require.Empty(t, said)
	want := node.DefaultConfig(node.ProfileLAN)
	want.DataDir, want.API.Listen = cfg.DataDir, "unix:"+filepath.Join(cfg.DataDir, "api.sock")
	require.Equal(t, want, cfg)
}

// The file that init writes lists the defaults, so uncommenting every line must not change the configuration.
func TestFileWrittenByInitMatchesDefaults(t *testing.T) {
	for _, profile := range []string{node.ProfileLocal, node.ProfileLAN, node.ProfileWAN} {
		text := config.FreshFile(profile)
		all := strings.ReplaceAll(text[strings.IndexByte(text, '\n')+1:], "\n# ", "\n")
		var keys []string
		for _, s := range config.Settings() {
			keys = append(keys, s.Key)
		}
		for file, explicit := range map[string][]string{text: {"profile"}, all: keys} {
			cfg, _, err := load(t, file, nil)
			require.NoError(t, err, file)
			want := node.DefaultConfig(profile)
			want.DataDir, want.API.Listen, want.Explicit = cfg.DataDir, cfg.API.Listen, explicit
			require.Equal(t, want, cfg)
		}
		for _, s := range config.Settings() {
			name := s.Key[strings.LastIndexByte(s.Key, '.')+1:]
			require.Regexp(t, "(?m)^("+name+"|"+s.Key+") = ", all)
			require.NotEmpty(t, s.Tag.Get("help"), s.Key)
		}
	}
}

func TestConsulPrefixesAreAList(t *testing.T) {
	cfg, _, err := load(t, `consul.kv = ["app/", "web/"]`, nil)
	require.NoError(t, err)
	require.Equal(t, []string{"app/", "web/"}, cfg.Consul.KV.Items())
	require.Equal(t, `["app/", "web/"]`, config.TOMLValue(reflect.ValueOf(cfg.Consul.KV)))
	for list, want := range map[string]string{`["my app/"]`: "a space or a comma", `[""]`: "empty prefix", `["app/*"]`: "must be a prefix"} {
		_, _, err := load(t, "consul.kv = "+list, nil)
		require.ErrorContains(t, err, want)
	}
}

func TestLikelyKeySuggestsTheIntendedSetting(t *testing.T) {
	for wrong, want := range map[string]string{
		"network.bootsrap": "network.bootstrap",
		"bootstrap":        "network.bootstrap",
		"bootsrap":         "network.bootstrap",
		"netwrok.name":     "network.name",
		"gossip.max_peers": "network.max_peers",
		"colour":           "",
	} {
		require.Equal(t, want, config.LikelyKey(wrong), wrong)
	}
}

func TestVariablesOfLockRunAreKnown(t *testing.T) {
	_, warnings, err := load(t, "", map[string]string{"P2PNODE_LOCK_NAME": "job", "P2PNODE_LOCK_TOKEN": "7"})
	require.NoError(t, err)
	require.NotContains(t, warnings, "P2PNODE_LOCK")
}

func TestOnlyListsOfPeersHaveComments(t *testing.T) {
	byKey := map[string]config.Setting{}
	for _, s := range config.Settings() {
		byKey[s.Key] = s
	}
	for _, key := range []string{"network.bootstrap", "network.static_relays", "network.rendezvous"} {
		got, err := byKey[key].Parse("# two seeds\na:1 [::1]:2 # in the office\n")
		require.NoError(t, err)
		require.Equal(t, []string{"a:1", "[::1]:2"}, got, key)
	}
	got, err := byKey["network.topics"].Parse("a#b")
	require.NoError(t, err)
	require.Equal(t, []string{"a#b"}, got)
}
