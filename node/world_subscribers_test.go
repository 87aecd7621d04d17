package node

// This file adds subscribers to the simulated network of TestWorldwideSpreading.

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
)

// subscribersSettle is the time in which followers move to their nearest member.
const subscribersSettle = 2 * time.Minute

// worldAudience is a group of subscribers of one kind.
type worldAudience struct {
	kind     string
	machines []int
}

// addSubscribers starts count subscribers of each kind, on machines of their own at all sites. Each has one connection.
func (w *worldNetwork) addSubscribers(count int, servers []int) (audiences []worldAudience) {
	rng := rand.New(rand.NewPCG(w.options.seed, 4))
	add := func(kind string, subscribe func(h host.Host, machine int)) {
		a := worldAudience{kind: kind}
		for range count {
			machine := w.options.nodes + w.subscribers
			w.subscribers++
			h := w.net.Host(w.ip(machine), w.options.bitsPerSecond)
			w.t.Cleanup(func() { assert.NoError(w.t, h.Close()) })
			subscribe(h, machine)
			a.machines = append(a.machines, machine)
		}
		audiences = append(audiences, a)
	}
	add("plain subscribers of a random peer", func(h host.Host, machine int) {
		w.subscribe(h, machine, servers[rng.IntN(len(servers))])
	})
	add("plain subscribers of the nearest peer", func(h host.Host, machine int) {
		byDistance := func(a, b int) int { return cmp.Compare(w.OneWay(machine, a), w.OneWay(machine, b)) }
		w.subscribe(h, machine, slices.MinFunc(servers, byDistance))
	})
	if w.nodes != nil {
		add("followers", w.follow)
	}
	time.Sleep(subscribersSettle)
	return audiences
}

// subscribe reads the changes with plain gossipsub, through a connection to the machine server.
func (w *worldNetwork) subscribe(h host.Host, machine, server int) {
	ctx, name := w.t.Context(), worldTopic
	var options []pubsub.TopicOpt
	if w.nodes != nil {
		name = replica.GossipTopic(w.nodes[0].Replica().Network(), "main")
		options = append(options, pubsub.WithTopicMessageIdFn(replica.MessageID))
	}
	router, err := pubsub.NewGossipSub(ctx, h, pubsub.WithValidateQueueSize(1024))
	require.NoError(w.t, err)
	w.join(router, machine, name, options...)
	require.NoError(w.t, h.Connect(ctx, w.peers[server]))
}

// follow reads the changes with a follower, which is given the link of machine 0.
func (w *worldNetwork) follow(h host.Host, machine int) {
	link, err := w.nodes[0].Link(w.t.Context(), "")
	require.NoError(w.t, err)
	topic, err := subscriber.Open(w.t.Context(), link.String(), subscriber.Config{Host: h})
	require.NoError(w.t, err)
	w.t.Cleanup(func() { topic.Close() })
	go func() {
		for event := range topic.Watch(w.t.Context(), "") {
			w.arrived(event.New.Key, machine)
		}
	}()
}
