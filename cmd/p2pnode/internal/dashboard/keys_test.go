package dashboard

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/testkit/sockettest"
)

// nodeWithKeys runs a node in memory that has written the keys.
func nodeWithKeys(t *testing.T, keys []string) *node.Node {
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.Work.Enabled = false
	n, err := node.Start(t.Context(), cfg, node.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	topic, err := n.Topic("")
	require.NoError(t, err)
	var mutations []gossipstate.Mutation
	for _, key := range keys {
		mutations = append(mutations, gossipstate.Mutation{Key: key})
	}
	_, err = topic.Write(t.Context(), mutations...)
	require.NoError(t, err)
	return n
}

// serveKeys serves the API of n through a proxy, which sums the numbers of entries that the lists ask for.
func serveKeys(t *testing.T, n *node.Node) (requested *atomic.Int64, c *api.Client) {
	socket := filepath.Join(sockettest.Dir(t), "s")
	server, err := api.New(n, api.Config{Listen: "unix:" + socket, Stop: func() {}, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	require.NoError(t, server.Listen())
	done := make(chan error, 1)
	go func() { done <- server.Serve(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-done) })

	requested = new(atomic.Int64)
	proxy := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			limit, _ := strconv.Atoi(r.In.URL.Query().Get("limit"))
			requested.Add(int64(limit))
			r.SetURL(&url.URL{Scheme: "http", Host: "localhost"})
		},
		Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		}},
	})
	t.Cleanup(proxy.Close)
	c, err = api.NewClient(proxy.URL)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return requested, c
}

// allRows turns the pages as the browser does, and returns the key of each row.
func allRows(t *testing.T, c *api.Client, prefix string, folders bool) (keys []string) {
	q := url.Values{"prefix": {prefix}, "folders": {fmt.Sprint(folders)}}
	for {
		page, err := listKeys(t.Context(), c, q)
		require.NoError(t, err)
		require.NotEmpty(t, page.Items)
		for _, row := range page.Items {
			keys = append(keys, row.Key)
			q.Set("after", row.Key)
			q.Set("after_owner", row.Owner)
		}
		if !page.More {
			return keys
		}
		require.Len(t, page.Items, pageRows)
	}
}

func TestListSkipsTheKeysOfFolders(t *testing.T) {
	var keys, folders []string
	for f := range 125 {
		folders = append(folders, fmt.Sprintf("f%03d/", f))
		for k := range 160 {
			keys = append(keys, fmt.Sprintf("%s%03d", folders[f], k))
		}
	}
	requested, c := serveKeys(t, nodeWithKeys(t, keys))
	require.Equal(t, folders, allRows(t, c, "", true))
	require.Positive(t, requested.Load())
	require.Less(t, requested.Load(), int64(2000), "entries requested, of 20,000")
	require.Equal(t, keys[len(keys)-160:], allRows(t, c, "f124/", true))
}

func TestListSeparatesKeysFromFolders(t *testing.T) {
	keys := []string{"/x", "a", "a.b", "a/", "a//c", "a/b", "a/😀/d", "a0"}
	_, c := serveKeys(t, nodeWithKeys(t, keys))
	require.Equal(t, keys, allRows(t, c, "", false))
	require.Equal(t, []string{"/", "a", "a.b", "a/", "a0"}, allRows(t, c, "", true))
	require.Equal(t, []string{"a", "a.b", "a/", "a0"}, allRows(t, c, "a", true))
	require.Equal(t, []string{"a/", "a//", "a/b", "a/😀/"}, allRows(t, c, "a/", true))
}

func TestListPagesBetweenOwnersOfOneKey(t *testing.T) {
	const owners = 3 // the first page ends after the first owner of a key
	var keys, rows []string
	for i := range 40 {
		keys = append(keys, fmt.Sprintf("~/%02d", i))
		rows = append(rows, slices.Repeat(keys[i:], owners)...)
	}
	first := nodeWithKeys(t, keys)
	for range owners - 1 {
		require.NoError(t, nodeWithKeys(t, keys).Join(t.Context(), first.Addrs()...))
	}
	_, c := serveKeys(t, first)
	require.Eventually(t, func() bool {
		all, err := c.List(t.Context(), api.ListOptions{Prefix: "~/"})
		return err == nil && len(all) == len(rows)
	}, time.Minute, 10*time.Millisecond)
	require.Equal(t, rows, allRows(t, c, "~/", true))
	_, err := listKeys(t.Context(), c, url.Values{"after": {"~/a"}, "after_owner": {"n1"}})
	require.ErrorContains(t, err, "is not a peer ID")
}
