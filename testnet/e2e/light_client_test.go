package e2e

import (
	"fmt"
	"iter"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/client"
	"github.com/p2pnode/p2pnode/testnet"
)

// lightClient returns a client of package node/client for a node.
func (n testNet) lightClient(name string, cfg client.Config) *client.Client {
	cfg.Home = n.l.Home(name)
	c, err := client.NewClient(cfg)
	require.NoError(n.t, err)
	n.t.Cleanup(c.Close)
	return c
}

// itemsOf returns a function that waits for the next item of a watch.
func itemsOf[T any](t *testing.T, watch iter.Seq2[T, error]) func() T {
	next, stop := iter.Pull2(watch)
	t.Cleanup(stop)
	return func() T {
		t.Helper()
		item, err, ok := next()
		require.NoError(t, err)
		require.True(t, ok, "the watch has ended")
		return item
	}
}

func TestLightClientWatchesAcrossARestart(t *testing.T) {
	t.Parallel()
	n := up(t, 2)
	ctx := n.within(2 * soon)
	writer, reader := n.lightClient("n1", client.Config{}), n.lightClient("n2", client.Config{})
	first := client.Batch{Set: map[string][]byte{"k/a": []byte("1"), "k/b": []byte("1"), "k/c": []byte("1")}}
	require.NoError(t, writer.Apply(ctx, first, client.WriteOptions{Wait: "all"}))

	change, event := itemsOf(t, reader.Watch(ctx, "k/")), itemsOf(t, reader.WatchEvents(ctx, "deploy"))
	members, services := itemsOf(t, reader.WatchMembers(ctx)), itemsOf(t, reader.WatchServices(ctx, "web"))
	changes := func(count int) (all []string) {
		for range count {
			c := change()
			all = append(all, strings.TrimSpace(fmt.Sprintf("%s %s %s", c.Kind, c.Key, c.Value)))
		}
		return all
	}
	require.Equal(t, []string{"put k/a 1", "put k/b 1", "put k/c 1", "synced"}, changes(4))
	require.Equal(t, client.Subscribed, event().Kind)
	require.Len(t, members(), 2)
	require.Empty(t, services())

	_, err := testnet.Kill(ctx, n.o, "n2")
	require.NoError(t, err)
	contact := itemsOf(t, reader.WatchContact(ctx))
	require.EqualValues(t, "unreachable", contact())
	missed := client.Batch{Set: map[string][]byte{"k/b": []byte("2")}, Delete: []string{"k/c"}}
	require.NoError(t, writer.Apply(ctx, missed, client.WriteOptions{}))
	require.NoError(t, writer.Broadcast(ctx, "deploy", []byte("v2")))
	require.NoError(t, writer.Register(ctx, "web", client.Registration{Port: 80}))
	_, err = testnet.Restart(ctx, n.o, "n2")
	require.NoError(t, err)

	require.ElementsMatch(t, []string{"put k/b 2", "del k/c"}, changes(2))
	_, err = reader.Set(ctx, "k/d", []byte("3"), client.WriteOptions{})
	require.NoError(t, err)
	require.Equal(t, []string{"put k/d 3"}, changes(1))
	require.Equal(t, "v2", string(event().Payload))
	require.Len(t, members(), 2)
	for len(services()) == 0 {
		t.Log("no instance yet")
	}
	for contact() != client.Current {
		t.Log("not current yet")
	}
}

func TestLightClientKnowsThatItsNodeIsCutOff(t *testing.T) {
	t.Parallel()
	n := up(t, 2)
	ctx := n.within(2 * soon)
	plain, strict := n.lightClient("n1", client.Config{}), n.lightClient("n1", client.Config{RequireCurrent: true})
	_, err := plain.Set(ctx, "a", nil, client.WriteOptions{Wait: "all"})
	require.NoError(t, err)
	contact := itemsOf(t, plain.WatchContact(ctx))
	require.Equal(t, client.Current, contact())
	_, err = strict.Get(ctx, "a")
	require.NoError(t, err)

	require.NoError(t, testnet.Partition(ctx, n.o, [][]string{{"n1"}, {"n2"}}))
	require.EqualValues(t, "cut-off", contact())
	for _, key := range []string{"a", "absent"} {
		_, err = strict.Get(ctx, key)
		require.Equal(t, "cut-off", client.Code(err))
		_, err = strict.List(ctx, key)
		require.Equal(t, "cut-off", client.Code(err))
	}
	_, err = plain.Get(ctx, "a")
	require.NoError(t, err)
}
