package dashboard

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/test"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/testkit/sockettest"
)

// sortedTopic is a topic in which every owner has every key. It counts the entries that it returns.
type sortedTopic struct {
	api.Topic
	keys   []string
	owners []peer.ID
	read   atomic.Int64
}

func (s *sortedTopic) List(_ context.Context, o replica.ListOptions) (values []replica.Value, _ error) {
	i, _ := slices.BinarySearch(s.keys, max(o.Prefix, o.After))
	for ; i < len(s.keys) && strings.HasPrefix(s.keys[i], o.Prefix) && len(values) < o.Limit; i++ {
		for _, owner := range s.owners {
			if len(values) < o.Limit && (s.keys[i] != o.After || owner > o.AfterOwner) {
				values = append(values, replica.Value{Key: s.keys[i], Owner: owner})
			}
		}
	}
	s.read.Add(int64(len(values)))
	return values, nil
}

type oneTopicNode struct {
	api.Node
	topic api.Topic
}

func (oneTopicNode) Info() node.Info                   { return node.Info{} }
func (oneTopicNode) Metrics() []node.Metric            { return nil }
func (n oneTopicNode) Topic(string) (api.Topic, error) { return n.topic, nil }

// serveKeys serves the keys through a real API server.
func serveKeys(t *testing.T, owners int, keys []string) (*sortedTopic, *api.Client) {
	topic := &sortedTopic{keys: slices.Sorted(slices.Values(keys))}
	for range owners {
		topic.owners = append(topic.owners, test.RandPeerIDFatal(t))
	}
	slices.Sort(topic.owners)
	cfg := api.Config{Listen: "unix:" + filepath.Join(sockettest.Dir(t), "s"), Stop: func() {}, Logger: slog.New(slog.DiscardHandler)}
	server, err := api.New(oneTopicNode{topic: topic}, cfg)
	require.NoError(t, err)
	require.NoError(t, server.Listen())
	done := make(chan error, 1)
	go func() { done <- server.Serve(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-done) })
	client, err := api.NewClient(cfg.Listen)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return topic, client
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
		for k := range 800 {
			keys = append(keys, fmt.Sprintf("%s%03d", folders[f], k))
		}
	}
	topic, c := serveKeys(t, 1, keys)
	require.Equal(t, folders, allRows(t, c, "", true))
	require.Less(t, topic.read.Load(), int64(2000), "entries read, of 100,000")
	require.Equal(t, keys[len(keys)-800:], allRows(t, c, "f124/", true))
}

func TestListSeparatesKeysFromFolders(t *testing.T) {
	keys := []string{"/x", "a", "a.b", "a/", "a//c", "a/b", "a/😀/d", "a0"}
	_, c := serveKeys(t, 1, keys)
	require.Equal(t, keys, allRows(t, c, "", false))
	require.Equal(t, []string{"/", "a", "a.b", "a/", "a0"}, allRows(t, c, "", true))
	require.Equal(t, []string{"a", "a.b", "a/", "a0"}, allRows(t, c, "a", true))
	require.Equal(t, []string{"a/", "a//", "a/b", "a/😀/"}, allRows(t, c, "a/", true))
}

func TestListPagesBetweenOwnersOfOneKey(t *testing.T) {
	_, c := serveKeys(t, 70, []string{"~/a", "~/b"})
	require.Equal(t, append(slices.Repeat([]string{"~/a"}, 70), slices.Repeat([]string{"~/b"}, 70)...), allRows(t, c, "~/", true))
	_, err := listKeys(t.Context(), c, url.Values{"after": {"~/a"}, "after_owner": {"n1"}})
	require.ErrorContains(t, err, "is not a peer ID")
}
