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

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The Go snippets of embedding.md are compiled here. The examples of package replica run the same calls.
var _ = []any{replicate, follow, readRumors}

func TestEmbeddingSnippetsAreCompiled(t *testing.T) {
	squeeze := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	source := squeeze(read(t, "embedding_test.go"))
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
	go r.Run(ctx)

	topic, err := r.Topic("main")
	if err != nil {
		return err
	}
	if _, err := topic.Set(ctx, "color", []byte("teal"), replica.WriteOptions{}); err != nil {
		return err
	}
	for event, err := range topic.Watch(ctx, "") {
		if err != nil {
			return err
		}
		if event.Kind == replica.Put {
			fmt.Println(event.New.Key, string(event.New.Value))
		}
	}
	return nil
}

func follow(ctx context.Context, h host.Host, ps *pubsub.PubSub) error {
	follower, err := replica.Subscribe(h, ps, replica.DefaultConfig("my-network"))
	if err != nil {
		return err
	}
	defer follower.Close()
	return follower.Run(ctx)
}

func readRumors(ctx context.Context, ps *pubsub.PubSub) error {
	topic, err := ps.Join(replica.GossipTopic("my-network", "main"), pubsub.WithTopicMessageIdFn(replica.MessageID))
	if err != nil {
		return err
	}
	rumors, err := topic.Subscribe()
	if err != nil {
		return err
	}
	for {
		m, err := rumors.Next(ctx)
		if err != nil {
			return err
		}
		update, err := wire.UnmarshalUpdate(m.GetData())
		if err != nil {
			continue
		}
		owner, err := replica.OwnerOf(m.GetFrom())
		if err != nil || owner != update.Digest.Owner {
			continue // the entries are authentic only if their owner signed the pubsub message
		}
		if _, err := wire.Verify(wire.Domain{Network: "my-network", Topic: "main"}, update); err != nil {
			continue // not signed for this network and topic
		}
		for _, e := range update.Entries {
			if (gossipstate.Record{Owner: owner, Entry: &e}).Author() != owner {
				continue // an adopted copy of a retired node's key, not a new write
			}
			fmt.Println(e.Key, string(e.Value), e.Tombstone)
		}
	}
}
