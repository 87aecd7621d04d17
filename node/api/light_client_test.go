package api_test

// This file tests package client with a node in this process. Its own tests may import no other module, because 'go mod tidy' would
// add that module for its users. The tests with restarts and partitions are in package testnet.

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/client"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

func lightClient(t *testing.T) (c *client.Client, addr string) {
	_, full, _ := realNode(t)
	addr = full.Addr()
	c, err := client.NewClient(client.Config{API: addr})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c, addr
}

func TestLightClientKeys(t *testing.T) {
	t.Parallel()
	c, _ := lightClient(t)
	ctx, absent := t.Context(), client.WriteOptions{IfVersion: new(uint64), TTL: time.Hour, Wait: "all"}
	for _, key := range []string{"a/b", "a//../%s?é"} {
		written, err := c.Set(ctx, key, []byte{0, 0xff}, absent)
		require.NoError(t, err)
		require.Equal(t, key, written.Key)
		require.Equal(t, []byte{0, 0xff}, written.Value)
		require.NotZero(t, written.Expires)
		read, err := c.Get(ctx, key)
		require.NoError(t, err)
		require.Equal(t, written, read)
		_, err = c.Set(ctx, key, nil, absent)
		require.Equal(t, node.CodeVersionConflict, client.Code(err))
		require.NoError(t, c.Delete(ctx, key, client.WriteOptions{IfVersion: &read.Version}))
		_, err = c.Get(ctx, key)
		require.Equal(t, node.CodeNotFound, client.Code(err))
	}
	_, err := c.Set(ctx, "a", nil, client.WriteOptions{Wait: "most"})
	require.ErrorContains(t, err, "query.wait")
	require.Error(t, c.Delete(ctx, "", client.WriteOptions{}))
}

func TestLightClientBatchAndList(t *testing.T) {
	t.Parallel()
	c, _ := lightClient(t)
	apply := func(b client.Batch) error { return c.Apply(t.Context(), b, client.WriteOptions{}) }
	values := map[string][]byte{"other": nil}
	for i := range 1500 {
		values[fmt.Sprintf("k/%04d", i)] = []byte{byte(i)}
	}
	require.NoError(t, c.Apply(t.Context(), client.Batch{Set: values}, client.WriteOptions{TTL: time.Hour}))
	require.NoError(t, apply(client.Batch{If: map[string]uint64{"absent": 0}, Delete: []string{"k/1499"}}))
	err := apply(client.Batch{If: map[string]uint64{"other": 0}, Delete: []string{"k/0000"}})
	require.Equal(t, node.CodeVersionConflict, client.Code(err))
	require.Equal(t, node.CodeBadKey, client.Code(apply(client.Batch{Delete: []string{"\xff"}})))

	entries, err := c.List(t.Context(), "k/")
	require.NoError(t, err)
	require.Len(t, entries, 1499)
	for i, e := range entries {
		require.Equal(t, fmt.Sprintf("k/%04d", i), e.Key)
		require.Equal(t, values[e.Key], e.Value)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = c.List(ended, "")
	require.ErrorIs(t, err, context.Canceled)
}

func TestLightClientTokenFileAndTopicApply(t *testing.T) {
	_, addr := lightClient(t)
	file := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(file, []byte("\ufeffp2papi_unknown\r\n"), 0o600))
	for path, code := range map[string]string{file: node.CodeNoToken, "": node.CodeUnknownTopic} {
		t.Setenv("P2PNODE_TOKEN_FILE", path)
		c, err := client.NewClient(client.Config{API: addr, Topic: "none"})
		require.NoError(t, err)
		defer c.Close()
		_, err = c.List(t.Context(), "")
		require.Equal(t, code, client.Code(err))
		require.Equal(t, code, client.Code(c.Broadcast(t.Context(), "e", nil)))
	}
}

func TestLightClientServices(t *testing.T) {
	t.Parallel()
	c, _ := lightClient(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, c.Register(ctx, "web-1", client.Registration{Name: "web", Port: 80, CheckTTL: time.Hour}))
	require.NoError(t, c.Renew(ctx, "web-1"))
	for instances, err := range c.WatchServices(ctx, "web") {
		require.NoError(t, err)
		if len(instances) == 1 && instances[0].Healthy {
			break
		}
	}
	members, err := c.Members(ctx)
	require.NoError(t, err)
	for _, name := range []string{"web", ""} {
		instances, err := c.Services(ctx, name)
		require.NoError(t, err)
		require.Len(t, instances, 1)
		require.Equal(t, members[0].ID, instances[0].Node)
		require.Equal(t, 80, instances[0].Port)
	}
	require.NoError(t, c.Deregister(ctx, "web-1"))
	require.Equal(t, node.CodeNotFound, client.Code(c.Deregister(ctx, "web-1")))
	require.Equal(t, node.CodeBadUsage, client.Code(c.Deregister(ctx, "..")))
}

func TestLightClientWatchBeginsWithTheKeys(t *testing.T) {
	t.Parallel()
	c, _ := lightClient(t)
	_, err := c.Set(t.Context(), "app/color", []byte("teal"), client.WriteOptions{})
	require.NoError(t, err)
	changes := firstItems(t, 2, c.Watch(t.Context(), "app/"))
	require.Equal(t, "put app/color teal", fmt.Sprintf("%s %s %s", changes[0].Kind, changes[0].Key, changes[0].Value))
	require.Equal(t, client.Synced, changes[1].Kind)
}

// A key of another owner replaces a shared key, but not an owned one.
func TestStateWatchKnowsWhichKeysAreInternal(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"color", "work", "workers", "work/job", "~/mine", "~/.p2pnode/service/web"} {
		for _, prefix := range []string{"", "work/"} {
			watch := apiclient.NewStateWatch("main", apiclient.StateOptions{Prefix: prefix, UserKeys: true}, false)
			_, report := watch.Take(apiclient.Event{Name: "put"}, apiclient.Entry{Key: key})
			require.Equal(t, !gossipstate.Internal(key) || prefix != "", report, "%s under %q", key, prefix)
		}
	}
}

func TestStateWatchKnowsWhichKeysAreShared(t *testing.T) {
	t.Parallel()
	for _, topic := range []string{"", "main", gossipstate.Members} {
		for _, key := range []string{"a", "~a", "work", gossipstate.OwnedPrefix + "a", gossipstate.WorkPrefix + "a"} {
			w := apiclient.NewStateWatch(topic, apiclient.StateOptions{}, true)
			w.Open(t.Context(), &apiclient.Conn{})
			w.Take(apiclient.Event{Name: "put"}, apiclient.Entry{Key: key, Owner: "x"})
			w.Take(apiclient.Event{Name: "synced", ID: 1}, apiclient.Entry{})
			w.Take(apiclient.Event{Name: "gap"}, apiclient.Entry{})
			w.Take(apiclient.Event{Name: "put"}, apiclient.Entry{Key: key, Owner: "y"})
			deleted, _ := w.Take(apiclient.Event{Name: "synced", ID: 2}, apiclient.Entry{})
			require.Equal(t, gossipstate.Shared(topic, key), len(deleted) == 0, "%s on %q", key, topic)
		}
	}
}
