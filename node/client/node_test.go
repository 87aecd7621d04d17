package client_test

// These tests use a node in this process. Those with restarts and partitions are in package testnet.

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/client"
)

func connect(t *testing.T) (c *client.Client, addr string) {
	addr, stop := startNode(context.Background())
	t.Cleanup(stop)
	c, err := client.NewClient(client.Config{API: addr})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c, addr
}

func TestKeys(t *testing.T) {
	c, _ := connect(t)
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

func TestBatchAndList(t *testing.T) {
	c, _ := connect(t)
	apply := func(b client.Batch) error { return c.Apply(t.Context(), b, client.WriteOptions{}) }
	values := map[string][]byte{"other": nil}
	for i := range 1500 {
		values[fmt.Sprintf("k/%04d", i)] = []byte{byte(i)}
	}
	require.NoError(t, apply(client.Batch{Set: values}))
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

func TestTokenFileAndTopicApply(t *testing.T) {
	_, addr := connect(t)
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

func TestServices(t *testing.T) {
	c, _ := connect(t)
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
