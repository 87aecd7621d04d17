// This file reads and writes the subscriptions in RPCs.

package peerstreams

import (
	"iter"
	"strings"

	pb "github.com/libp2p/go-libp2p-pubsub/pb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Only the topics of p2pnode are remembered, so that a peer's own topics cannot displace them. The bounds are guesses.
const (
	topicPrefix   = "/p2pnode/"
	maxTopics     = 256
	maxTopicBytes = 128
)

// topicSet holds subscriptions. All its values are true.
type topicSet map[string]bool

func (s topicSet) apply(changes []*pb.RPC_SubOpts) {
	for _, sub := range changes {
		switch topic := sub.GetTopicid(); {
		case !sub.GetSubscribe():
			delete(s, topic)
		case strings.HasPrefix(topic, topicPrefix) && len(topic) <= maxTopicBytes && len(s) < maxTopics:
			s[topic] = true
		}
	}
}

// announcement returns an RPC, with its length, that subscribes to s. It returns nil if s is empty.
func (s topicSet) announcement() []byte {
	var rpc pb.RPC
	for topic := range s {
		rpc.Subscriptions = append(rpc.Subscriptions, &pb.RPC_SubOpts{Topicid: &topic, Subscribe: new(true)})
	}
	encoded, err := proto.Marshal(&rpc)
	if err != nil || len(encoded) == 0 {
		return nil
	}
	return protowire.AppendBytes(nil, encoded)
}

// subscriptionsIn returns the changes of subscriptions in an RPC, without decoding its messages.
func subscriptionsIn(rpc []byte) []*pb.RPC_SubOpts {
	var subscriptions pb.RPC
	for number, field := range fields(rpc) {
		if number == subscriptionField && (proto.UnmarshalOptions{Merge: true}).Unmarshal(field, &subscriptions) != nil {
			return nil // pubsub rejects the RPC
		}
	}
	return subscriptions.Subscriptions
}

// fields yields the number and the whole encoding of each field of an RPC, up to the first malformed one.
func fields(rpc []byte) iter.Seq2[protowire.Number, []byte] {
	return func(yield func(protowire.Number, []byte) bool) {
		for rest := rpc; len(rest) > 0; {
			number, _, n := protowire.ConsumeField(rest)
			if n < 0 || !yield(number, rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}
