// This file holds the gossipsub peer scoring parameters.

package p2phost

import (
	"errors"
	"sync/atomic"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/peer"
)

// A peer's gossipsub score drops with the square of the number of detectably forged messages that it forwarded, and likewise
// for forged heartbeats. Nothing else counts, so nodes that are slow, new or on the same machine are not penalized. Broken
// gossip promises do not count either, because the inspector may drop messages of new owners no matter which peer delivers
// them.
const (
	forgeryWeight = -1
	forgeryDecay  = 10 * time.Minute // until one forgery is forgotten

	// Below these scores a peer gets no gossip, gets no published messages, and is ignored. They are reached after 4, 8 and
	// 11 forgeries.
	noGossip, noPublish, ignored = -10, -50, -100

	// scoreRetention is how long the score of a disconnected peer is kept. Identities are free, so a longer time would only
	// let attackers use more memory.
	scoreRetention = time.Minute
	// scoreInterval is how often scores decay and ignored peers are counted. Each tick wakes an idle process.
	scoreInterval = 5 * time.Second
)

// ScorePeers returns the options that enable gossipsub peer scoring on topics. byBeats supplies the penalty for forged
// heartbeats, and seenTTL is the lifetime of gossipsub's seen-message cache. The number of ignored peers is stored in
// ignores.
func ScorePeers(topics []string, byBeats func(peer.ID) float64, seenTTL time.Duration, ignores *atomic.Int64) []pubsub.Option {
	params := &pubsub.PeerScoreParams{
		SkipAtomicValidation: true,
		Topics:               map[string]*pubsub.TopicScoreParams{},
		AppSpecificScore:     byBeats,
		AppSpecificWeight:    1,
		DecayInterval:        scoreInterval,
		DecayToZero:          pubsub.DefaultDecayToZero,
		RetainScore:          scoreRetention,
		SeenMsgTTL:           seenTTL,
	}
	for _, topic := range topics {
		params.Topics[topic] = topicScore()
	}
	thresholds := &pubsub.PeerScoreThresholds{
		GossipThreshold: noGossip, PublishThreshold: noPublish, GraylistThreshold: ignored,
		AcceptPXThreshold: 1, // no score is this high, so peer exchange in a PRUNE is never accepted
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
	return []pubsub.Option{pubsub.WithPeerScore(params, thresholds), pubsub.WithPeerScoreInspect(count, scoreInterval)}
}

// ScoreTopic enables peer scoring on one more topic. Call it before the topic is joined.
func ScoreTopic(ps *pubsub.PubSub, name string) error {
	topic, err := ps.Join(name) // only a handle can set the parameters, and they outlast it
	if err != nil {
		return err
	}
	return errors.Join(topic.SetScoreParams(topicScore()), topic.Close())
}

func topicScore() *pubsub.TopicScoreParams {
	return &pubsub.TopicScoreParams{
		SkipAtomicValidation:           true,
		TopicWeight:                    1,
		TimeInMeshQuantum:              time.Second, // has no weight, but pubsub divides by it
		InvalidMessageDeliveriesWeight: forgeryWeight,
		InvalidMessageDeliveriesDecay:  pubsub.ScoreParameterDecayWithBase(forgeryDecay, scoreInterval, pubsub.DefaultDecayToZero),
	}
}
