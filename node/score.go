package node

import (
	"slices"
	"sync/atomic"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/peer"
)

// A peer's gossipsub score falls by the square of the messages that it passed on though it could see that they were forged, by that
// of the beats it forged, and by nothing else: nodes that are slow, new, or many on one machine do one another no harm. Messages
// that were offered and did not come count nothing, since the inspector leaves out what newcomers say, whoever brings it.
const (
	forgeryWeight = -1
	forgeryDecay  = 10 * time.Minute // until one is forgotten

	// Below these a peer is offered no messages, is sent none, is not listened to: after 4, 8 and 11 forged ones.
	noGossip, noPublish, ignored = -10, -50, -100

	// scoreKept is how long the score of a peer that is gone counts. New names cost nothing: longer would keep attackers' memory.
	scoreKept = time.Minute
	// scoreLooks is how often scores decay, and it is counted who is ignored. Each time wakes an idle process.
	scoreLooks = 5 * time.Second
)

// scorePeers has gossipsub score the peers on topics, adds what their beats have cost them, and keeps in ignores how many of them
// are ignored.
func scorePeers(topics []string, byBeats func(peer.ID) float64, ignores *atomic.Int64) []pubsub.Option {
	params := &pubsub.PeerScoreParams{
		SkipAtomicValidation: true,
		Topics:               map[string]*pubsub.TopicScoreParams{},
		AppSpecificScore:     byBeats,
		AppSpecificWeight:    1,
		DecayInterval:        scoreLooks,
		DecayToZero:          pubsub.DefaultDecayToZero,
		RetainScore:          scoreKept,
		SeenMsgTTL:           seenFor,
	}
	for _, topic := range topics {
		params.Topics[topic] = &pubsub.TopicScoreParams{
			SkipAtomicValidation:           true,
			TopicWeight:                    1,
			TimeInMeshQuantum:              time.Second, // weighs nothing, but pubsub divides by it
			InvalidMessageDeliveriesWeight: forgeryWeight,
			InvalidMessageDeliveriesDecay:  pubsub.ScoreParameterDecayWithBase(forgeryDecay, scoreLooks, pubsub.DefaultDecayToZero),
		}
	}
	thresholds := &pubsub.PeerScoreThresholds{
		GossipThreshold: noGossip, PublishThreshold: noPublish, GraylistThreshold: ignored,
		AcceptPXThreshold: 1, // none is as high: who leaves a mesh has nobody dialled
	}
	count := func(scores map[peer.ID]float64) {
		n := int64(0)
		for _, score := range scores {
			if score < ignored {
				n++
			}
		}
		ignores.Store(n)
	}
	return []pubsub.Option{pubsub.WithPeerScore(params, thresholds), pubsub.WithPeerScoreInspect(count, scoreLooks)}
}

// inspect is called by pubsub for all that a peer sends. What this node said before a restart comes back from peers that did nothing
// wrong; gossipsub would take it for forged.
func (n *Node) inspect(from peer.ID, rpc *pubsub.RPC) error {
	rpc.Publish = slices.DeleteFunc(rpc.Publish, func(m *pubsubpb.Message) bool {
		own := peer.ID(m.GetFrom()) == n.host.ID()
		if own {
			n.tracer.RejectMessage(nil, pubsub.RejectSelfOrigin)
		}
		return own
	})
	return n.inspector.Inspect(from, rpc)
}
