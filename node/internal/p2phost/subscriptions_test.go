package p2phost

import (
	"fmt"
	"testing"

	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestSubscriptionFilterBoundsTheTopicsOfEachPeer(t *testing.T) {
	f := NewSubscriptionFilter(func(topic string) bool { return topic != "foreign" }, func(p peer.ID) bool { return p == "a" })
	passes := func(from peer.ID, topic string, subscribe bool) bool {
		passed, err := f.FilterIncomingSubscriptions(from, []*pubsubpb.RPC_SubOpts{{Topicid: &topic, Subscribe: &subscribe}})
		require.NoError(t, err)
		return len(passed) == 1
	}
	require.False(t, passes("a", "foreign", true))
	for i := range wire.MaxTopics {
		require.True(t, passes("a", fmt.Sprint(i), true))
	}
	require.True(t, passes("b", "extra", true))
	require.False(t, passes("a", "extra", true))
	require.True(t, passes("a", "0", true), "a repeated subscription")
	require.True(t, passes("a", "0", false))
	require.True(t, passes("a", "extra", true))
	require.True(t, passes("c", "extra", true))
	require.NotContains(t, f.accepted, peer.ID("b"), "a disconnected peer")
}
