package docs_test

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// The Go snippets of embedding.md are compiled here. The examples of package replica run the same calls.
var _ = []any{replicate}

func TestEmbeddingSnippetsAreCompiled(t *testing.T) {
	source := read(t, "embedding_test.go") + read(t, "embedding_node_test.go") + read(t, "embedding_client_test.go") +
		read(t, "embedding_testing_test.go")
	snippets := goSnippet.FindAllStringSubmatch(read(t, "embedding.md"), -1)
	require.Len(t, snippets, 7)
	requireSnippetsIn(t, source, snippets)
}

// goSnippet matches a block of Go in a page: its imports other than the standard library, and its functions.
var goSnippet = regexp.MustCompile("(?s)```go\nimport (\\([^)]*\\)|\\S+)\n\n((?:func|//) .*?)```")

func requireSnippetsIn(t *testing.T, source string, snippets [][]string) {
	squeeze := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	for _, s := range snippets {
		for _, part := range append(strings.Fields(s[1]), s[2]) {
			require.True(t, strings.Contains(squeeze(source), squeeze(part)), "the tested code lacks:\n%s", part)
		}
	}
}

func replicate(ctx context.Context, h host.Host, ps *pubsub.PubSub) error {
	r, err := replica.New(h, ps, replica.DefaultConfig("my-network"))
	if err != nil {
		return err
	}
	defer r.Close()
	go r.Run(context.WithoutCancel(ctx)) // until Close, which tells the others that this member leaves

	topic, err := r.Topic("main")
	if err != nil {
		return err
	}
	if _, err := topic.Set(ctx, "color", []byte("teal"), replica.WriteOptions{}); err != nil {
		return err
	}
	for event, err := range topic.UserKeys().Watch(ctx, "") {
		if err != nil {
			return err
		}
		if event.Kind == replica.Put {
			fmt.Println(event.New.Key, string(event.New.Value))
		}
	}
	return nil
}
