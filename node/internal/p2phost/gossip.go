// This file starts gossipsub, and holds the metrics of the host.

package p2phost

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/gologshim"

	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// gossipsub queue sizes. The default of 32 overflows under load, and repairing the losses turns milliseconds of latency into
// seconds.
const (
	outboundQueue = 1024
	validateQueue = 2048

	maxRPC = wire.MaxRumor + 4<<10 // what replica.PubsubHost accepts

	// seenTTL is how long gossipsub remembers a message id, at about 100 bytes each. The replica drops later duplicates as
	// stale. With the default of 2 min, a flood would use eight times the memory. Neighbours gossip a message for 3
	// heartbeats, which is at most 15 s.
	seenTTL = 15 * time.Second
)

// Gossip is gossipsub as a replica needs it.
type Gossip struct {
	*pubsub.PubSub
	Gate      *gate.Gate // of the host; set it before Start
	Tracer    *MeshTracer
	Inspector replica.Inspector
	Stop      context.CancelFunc // nil before Start

	host         host.Host
	network      string
	ignoredPeers atomic.Int64 // peers whose score is below the graylist threshold
}

// Start starts gossipsub on a host for the joined state topics of a network.
func (g *Gossip) Start(on host.Host, network string, joined []string, mesh pubsub.GossipSubParams) error {
	ctx, cancel := context.WithCancel(context.Background())
	g.host, g.network, g.Stop = on, network, cancel
	g.Tracer = NewMeshTracer()
	topics := []string{replica.GossipTopic(g.network, wire.Members)}
	for _, topic := range joined {
		topics = append(topics, replica.GossipTopic(g.network, topic))
	}
	isListener := func(p peer.ID) bool { return !addrs.IsNode(g.host, p, network) }
	h := PubsubHost{Host: replica.OwnPubsubHost(g.host, isListener)}
	router := pubsub.DefaultGossipSubRouter(h)
	subscribers := NewSubscribers(h, router, g.Tracer, g.network, g.isGossipTopic)
	subscribers.Gate = g.Gate
	connected := func(p peer.ID) bool { return len(g.host.Network().ConnsToPeer(p)) > 0 }
	score := func(p peer.ID) float64 { return g.Inspector.Score(p) + subscribers.Score(p) }
	// Without these options pubsub writes to stderr by itself. With them it logs as the rest of go-libp2p does. They come first, because
	// other options copy the logger.
	logging := []pubsub.Option{pubsub.WithLogger(gologshim.Logger("pubsub")), pubsub.WithRPCLogger(gologshim.Logger("pubsub/rpc"))}
	options := append(ScorePeers(topics, score, seenTTL, &g.ignoredPeers),
		pubsub.WithMessageSignaturePolicy(pubsub.StrictSign),
		pubsub.WithGossipSubParams(mesh),
		pubsub.WithFloodPublish(true), // the first hop goes to every peer on the topic, not only the mesh
		pubsub.WithMaxMessageSize(maxRPC),
		pubsub.WithPeerOutboundQueueSize(outboundQueue),
		pubsub.WithValidateQueueSize(validateQueue),
		pubsub.WithSeenMessagesTTL(seenTTL),
		pubsub.WithSubscriptionFilter(NewSubscriptionFilter(g.isGossipTopic, connected)),
		pubsub.WithRawTracer(subscribers),
		router.WithDefaultTagTracer(),
		pubsub.WithAppSpecificRpcInspector(func(from peer.ID, rpc *pubsub.RPC) error {
			err := g.inspect(from, rpc)
			if err == nil {
				subscribers.Inspect(from, rpc)
			}
			return err
		}),
	)
	var err error
	if g.PubSub, err = pubsub.NewGossipSubWithRouter(pubsubContext{ctx}, h, router, append(logging, options...)...); err != nil {
		return fmt.Errorf("gossipsub: %w", err)
	}
	return nil
}

// isGossipTopic reports whether a gossipsub topic carries the rumors of any state topic of this network.
func (g *Gossip) isGossipTopic(gossip string) bool {
	name := path.Base(path.Dir(gossip))
	return wire.CheckName("", name) == nil && gossip == replica.GossipTopic(g.network, name)
}

// inspect is called by pubsub for every incoming RPC. It drops this node's own messages: honest peers may echo those from
// before a restart, and gossipsub would penalize them as forgeries.
func (g *Gossip) inspect(from peer.ID, rpc *pubsub.RPC) error {
	rpc.Publish = slices.DeleteFunc(rpc.Publish, func(m *pubsubpb.Message) bool {
		own := peer.ID(m.GetFrom()) == g.host.ID()
		if own {
			g.Tracer.RejectMessage(nil, pubsub.RejectSelfOrigin)
		}
		return own
	})
	if !g.Gate.Admits(from) || g.Gate.IsReader(g.host.ID()) {
		return nil // the gate limits readers, and to a reader every owner would look new
	}
	return g.Inspector.Inspect(from, rpc)
}

// ScoreTopic scores the peers on a state topic that is joined after Start.
func (g *Gossip) ScoreTopic(name string) error {
	return ScoreTopic(g.PubSub, replica.GossipTopic(g.network, name))
}

// Metrics adds the metrics of gossipsub.
func (g *Gossip) Metrics(_ context.Context, m *feature.Metrics) {
	g.Tracer.Metrics(m)
	m.Gauge("gossipsub_peers_ignored", "Peers that are ignored because they forwarded forged messages.", float64(g.ignoredPeers.Load()), "", "")
}

// Metrics adds the counts.
func (t *MeshTracer) Metrics(m *feature.Metrics) {
	c := t.Counts()
	m.Counter("gossipsub_messages_delivered_total", "Messages accepted.", c.Delivered, "", "")
	m.Counter("gossipsub_messages_duplicate_total", "Duplicate messages received.", c.Duplicate, "", "")
	for _, why := range slices.Sorted(maps.Keys(c.Rejected)) {
		m.Counter("gossipsub_messages_rejected_total", "Messages rejected or ignored.", c.Rejected[why], "reason", strings.ReplaceAll(why, " ", "_"))
	}
	m.Counter("gossipsub_messages_undeliverable_total", "Messages dropped because the subscription queue was full.", c.Undeliverable, "reason", "queue_full")
	m.Counter("gossipsub_rpc_dropped_total", "RPCs dropped because a peer's outbound queue was full.", c.DroppedRPC, "reason", "queue_full")
	m.Counter("gossipsub_graft_total", "Peers added to a mesh.", c.Graft, "", "")
	m.Counter("gossipsub_prune_total", "Peers removed from a mesh.", c.Prune, "", "")
}

// Metrics adds the counts.
func (r *Refusals) Metrics(_ context.Context, m *feature.Metrics) {
	m.Counters("p2pnode_resources_refused_total", "Requests refused by the resource manager because a limit was reached.", "reason", feature.Counts{
		"connections": r.Connections.Load(), "address": r.Addresses.Load(), "streams": r.Streams.Load(), "peer": r.Peers.Load(),
		"protocol": r.Protocols.Load(), "service": r.Services.Load(), "memory": r.Memory.Load(),
	})
}
