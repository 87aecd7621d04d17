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
	squeeze := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	source := squeeze(read(t, "embedding_test.go") + read(t, "embedding_node_test.go") +
		read(t, "embedding_client_test.go"))
	snippets := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(read(t, "embedding.md"), -1)
	require.NotEmpty(t, snippets)
	for _, s := range snippets {
		require.True(t, strings.Contains(source, squeeze(s[1])), "embedding_test.go lacks this snippet:\n%s", s[1])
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
