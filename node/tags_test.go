package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/description"
)

// taggedConfig returns a configuration with the given tags and no reserved ones.
func taggedConfig(t *testing.T, tags map[string]string) Config {
	cfg := localConfig(t, "a")
	cfg.Node.Tags, cfg.Work.Enabled = tags, false
	return cfg
}

// published returns the keys under which n describes itself.
func (n *running) published(t *testing.T) map[string]string {
	t.Helper()
	members, err := n.Topic(wire.Members)
	require.NoError(t, err)
	values, err := members.List(deadline(t), replica.ListOptions{Prefix: "node.", Owner: n.Info().ID})
	require.NoError(t, err)
	all := map[string]string{}
	for _, v := range values {
		all[v.Key] = string(v.Value)
	}
	return all
}

func TestConcurrentChangesOfTagsKeepTheRestOfTheDescription(t *testing.T) {
	t.Parallel()
	n := start(t, localConfig(t, "a"))
	ctx := deadline(t)
	for n.published(t)[description.AddrsKey] == "" {
		require.NoError(t, ctx.Err())
		time.Sleep(10 * time.Millisecond)
	}
	var wg sync.WaitGroup
	for _, name := range []string{"a", "b", "c"} {
		wg.Go(func() {
			_, err := n.SetTags(ctx, TagChange{Set: map[string]string{name: "1"}})
			assert.NoError(t, err)
		})
	}
	wg.Wait()
	got := n.published(t)
	require.JSONEq(t, `{"a":"1","b":"1","c":"1","work":"true"}`, got[description.TagsKey])
	require.Equal(t, "a", got["node.name"])
	require.Equal(t, "p2pnode/test", got["node.agent"])
	require.NotEmpty(t, got[description.AddrsKey])
}

func TestOnlyTheDifferenceFromTheConfiguredTagsSurvivesARestart(t *testing.T) {
	t.Parallel()
	cfg := taggedConfig(t, map[string]string{"zone": "eu", "rack": "1", "role": "db"})
	n := start(t, cfg)
	_, err := n.SetTags(deadline(t), TagChange{Set: map[string]string{"zone": "us", "drain": ""}, Delete: []string{"role", "absent"}})
	require.NoError(t, err)
	require.NoError(t, n.stop())
	_, err = n.SetTags(deadline(t), TagChange{Reset: true})
	require.ErrorIs(t, err, replica.ErrStopped)

	cfg.Node.Tags = map[string]string{"zone": "eu", "rack": "2", "role": "db"}
	n = start(t, cfg)
	require.JSONEq(t, `{"zone":"us","drain":"","rack":"2"}`, n.published(t)[description.TagsKey])
	tags, err := n.SetTags(deadline(t), TagChange{Reset: true})
	require.NoError(t, err)
	require.Equal(t, Tags{Current: cfg.Node.Tags, Configured: cfg.Node.Tags}, tags)
	require.NoFileExists(t, filepath.Join(cfg.DataDir, "tags.json"))
}

func TestARejectedChangeOfTagsHasNoEffect(t *testing.T) {
	t.Parallel()
	cfg := taggedConfig(t, map[string]string{"big": strings.Repeat("x", 300)})
	n := start(t, cfg)
	for want, change := range map[string]TagChange{
		"1 to 32 characters":    {Set: map[string]string{"ok": "1", "Zone": "eu"}},
		"without spaces":        {Set: map[string]string{"zone": "\x1b[2J"}},
		"work.enabled":          {Set: map[string]string{"work": "true"}},
		"network.relay_service": {Delete: []string{"relay"}},
		"both set and deleted":  {Set: map[string]string{"a": "1"}, Delete: []string{"a"}},
		"at most 512 bytes":     {Set: map[string]string{"more": strings.Repeat("x", 300)}},
		"encoded as JSON":       {Set: map[string]string{"escaped": strings.Repeat("<", 150)}},
	} {
		_, err := n.SetTags(deadline(t), change)
		require.ErrorContains(t, err, want)
		require.Equal(t, ExitUsage, ExitCode(err))
	}
	valid := TagChange{Set: map[string]string{"a": "1"}}
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := n.SetTags(cancelled, valid); err == nil { // the change may win the race with the cancellation
		_, err = n.SetTags(deadline(t), TagChange{Reset: true})
		require.NoError(t, err)
	}
	require.NoError(t, os.Mkdir(filepath.Join(cfg.DataDir, "tags.json~"), 0o700)) // makes the write fail
	_, err := n.SetTags(deadline(t), valid)
	require.Equal(t, ExitResource, ExitCode(err))

	require.Equal(t, cfg.Node.Tags, n.Tags().Current)
	require.JSONEq(t, fmt.Sprintf(`{"big":%q}`, cfg.Node.Tags["big"]), n.published(t)[description.TagsKey])
	require.NoFileExists(t, filepath.Join(cfg.DataDir, "tags.json"))
}

// Whatever the file contains, the node starts with valid tags.
func FuzzStoredTags(f *testing.F) {
	for _, seed := range []string{
		`{"set":{"a":"1"},"deleted":["zone"]}`, `{"set":{"a":`, `{"set":{"work":"true"}}`, `null`,
		`{"set":{"a":"` + strings.Repeat("x", 511) + `"}}`,
	} {
		f.Add([]byte(seed))
	}
	cfg := localConfig(f, "a")
	cfg.DataDir, cfg.Node.Tags = f.TempDir(), map[string]string{"zone": "eu"}
	f.Fuzz(func(t *testing.T, text []byte) {
		require.NoError(t, os.WriteFile(filepath.Join(cfg.DataDir, "tags.json"), text, 0o600))
		loaded := cfg
		loaded.Work.Enabled = false // no reserved tag
		loaded.Node.Tags = newNode(loaded, Options{}).loadDescription(nil).Tags
		require.NoError(t, loaded.Validate())
	})
}
