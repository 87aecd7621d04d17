package edge

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/quicnet"
)

const (
	messages = 100
	latency  = time.Millisecond
)

// sendToCrowd sends a message every 10 ms to a crowd of that size, from the owners in turn. It returns how many RPCs one
// subscriber has received, and the delays of the messages in the order of their arrival.
func sendToCrowd(t *testing.T, size, owners int) (rpcs int, delays []time.Duration) {
	network := quicnet.New(t, func(*simnet.Packet) time.Duration { return latency })
	server, subscriber := network.Host("1.0.0.1", 0), network.Host("1.0.0.2", 0)
	defer server.Close()
	defer subscriber.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	var mu sync.Mutex
	_, err := pubsub.NewGossipSub(ctx, subscriber, pubsub.WithAppSpecificRpcInspector(func(_ peer.ID, rpc *pubsub.RPC) error {
		mu.Lock()
		defer mu.Unlock()
		rpcs += min(1, len(rpc.Publish))
		for _, m := range rpc.Publish {
			var sent time.Time
			if err := sent.UnmarshalBinary(m.Data); err != nil {
				return err
			}
			delays = append(delays, time.Since(sent))
		}
		return nil
	}))
	require.NoError(t, err)
	ps, err := pubsub.NewGossipSub(ctx, server)
	require.NoError(t, err)
	require.NoError(t, subscriber.Connect(ctx, peer.AddrInfo{ID: server.ID(), Addrs: server.Addrs()}))
	sender := NewSender(ps, server.Network())
	go sender.Run(ctx)
	time.Sleep(time.Second)

	crowd := []peer.ID{subscriber.ID()}
	for len(crowd) < size {
		crowd = append(crowd, peer.ID(fmt.Sprint("absent ", len(crowd))))
	}
	for i := range messages {
		now, err := time.Now().MarshalBinary()
		require.NoError(t, err)
		require.True(t, sender.Send(&pubsubpb.Message{From: []byte{byte(i % owners)}, Data: now}, crowd))
		time.Sleep(10 * time.Millisecond)
	}
	time.Sleep(time.Second)
	mu.Lock()
	defer mu.Unlock()
	return rpcs, delays
}

func TestMessagesGatherOnlyForACrowdWithSeveralWriters(t *testing.T) {
	for name, c := range map[string]struct {
		size, owners, maxRPCs int
		maxWait               time.Duration
	}{
		"a crowd":         {size: 2000, owners: 8, maxRPCs: messages/5 + 1, maxWait: maxGather},
		"few subscribers": {size: 10, owners: 8, maxRPCs: messages},
		"a lone writer":   {size: 2000, owners: 1, maxRPCs: messages},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rpcs, delays := sendToCrowd(t, c.size, c.owners)
				require.Len(t, delays, messages)
				require.LessOrEqual(t, rpcs, c.maxRPCs)
				require.Less(t, delays[0], 2*latency, "the first message leaves at once")
				for _, delay := range delays {
					require.Less(t, delay, c.maxWait+2*latency)
				}
			})
		})
	}
}
