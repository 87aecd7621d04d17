package main

import (
	"context"
	"math/rand/v2"
	"sync"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/network"
	"google.golang.org/protobuf/proto"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// joins subscribes to the state topics and grafts the enemy into their meshes.
func (e *enemy) joins(ctx context.Context) error {
	rpc := &pubsubpb.RPC{Control: &pubsubpb.ControlMessage{}}
	for _, topic := range []string{wire.Members, "main"} {
		name := new(replica.GossipTopic(e.network, topic))
		rpc.Subscriptions = append(rpc.Subscriptions, &pubsubpb.RPC_SubOpts{Subscribe: new(true), Topicid: name})
		rpc.Control.Graft = append(rpc.Control.Graft, &pubsubpb.ControlGraft{TopicID: name})
	}
	return e.rpc(ctx, rpc)
}

// deaf joins the node's meshes and never reads what it is sent.
func deaf(e *enemy) turn {
	e.host.SetStreamHandler(pubsub.GossipSubID_v11, func(network.Stream) {})
	return func(ctx context.Context) error {
		if e.gossips == nil {
			e.sent(1)
		}
		return e.joins(ctx)
	}
}

// replays records the messages that other peers publish, and keeps republishing them.
func replays(e *enemy) turn {
	const (
		memory = 256 // messages
		batch  = 64
	)
	var mu sync.Mutex
	var heard []*pubsubpb.Message
	e.host.SetStreamHandler(pubsub.GossipSubID_v11, func(s network.Stream) {
		t := newTalk(s)
		for {
			_ = s.SetDeadline(noDeadline)
			b, err := t.in.ReadMsg()
			if err != nil {
				s.Reset()
				return
			}
			var rpc pubsubpb.RPC
			if proto.Unmarshal(b, &rpc) != nil {
				continue
			}
			mu.Lock()
			heard = append(heard, rpc.Publish...)
			heard = heard[max(0, len(heard)-memory):]
			mu.Unlock()
		}
	})
	return func(ctx context.Context) error {
		if e.gossips == nil {
			return e.joins(ctx)
		}
		mu.Lock()
		defer mu.Unlock()
		rpc := &pubsubpb.RPC{}
		for range min(batch, len(heard)) {
			rpc.Publish = append(rpc.Publish, heard[rand.IntN(len(heard))])
		}
		e.sent(len(rpc.Publish))
		return e.rpc(ctx, rpc)
	}
}

// flawed lists ways to corrupt a message before its owner signs it.
var flawed = []func(m *pubsubpb.Message, other *owner){
	func(m *pubsubpb.Message, _ *owner) { m.Seqno = m.Seqno[:3] },
	func(m *pubsubpb.Message, _ *owner) { m.Seqno = nil },
	func(m *pubsubpb.Message, _ *owner) { m.Data = nil },
	func(m *pubsubpb.Message, _ *owner) { m.Data = m.Data[:len(m.Data)/2] },
	func(m *pubsubpb.Message, _ *owner) { m.Data = make([]byte, wire.MaxRumor+1) },
	func(m *pubsubpb.Message, _ *owner) { m.Topic = nil },
	func(m *pubsubpb.Message, o *owner) { m.Data = wire.MarshalUpdate(new(o.write(wire.Members))) },
	func(m *pubsubpb.Message, o *owner) { m.From = []byte(o.peer) },
	func(m *pubsubpb.Message, _ *owner) { m.Key = make([]byte, 1000) },
}

// malformed publishes invalid rumors.
func malformed(e *enemy) turn {
	return func(ctx context.Context) error {
		rpc := &pubsubpb.RPC{}
		for _, spoil := range flawed {
			o := newOwner(e.network, 1)
			m := o.message(wire.Members, o.write(wire.Members))
			spoil(m, newOwner(e.network, 1))
			rpc.Publish = append(rpc.Publish, o.signed(m))
			if len(m.Data) <= wire.MaxRumor {
				continue
			}
			// Send this message separately, because with the others it would exceed the RPC size limit.
			if err := e.rpc(ctx, &pubsubpb.RPC{Publish: rpc.Publish[len(rpc.Publish)-1:]}); err != nil {
				return err
			}
			rpc.Publish = rpc.Publish[:len(rpc.Publish)-1]
		}
		e.sent(len(flawed))
		return e.rpc(ctx, rpc)
	}
}

// control floods the node with gossipsub control messages: message IDs and peer exchange entries.
func control(e *enemy) turn {
	const ids, px = 500, 16
	return func(ctx context.Context) error {
		var all []string
		for range ids {
			all = append(all, string(binary8(rand.Uint64())))
		}
		var others []*pubsubpb.PeerInfo
		for range px {
			p := newOwner(e.network, 1)
			others = append(others, &pubsubpb.PeerInfo{PeerID: []byte(p.peer), SignedPeerRecord: p.record(nowhere())})
		}
		topic := new(replica.GossipTopic(e.network, "main"))
		e.sent(ids)
		return e.rpc(ctx, &pubsubpb.RPC{Control: &pubsubpb.ControlMessage{
			Ihave:     []*pubsubpb.ControlIHave{{TopicID: topic, MessageIDs: all}},
			Iwant:     []*pubsubpb.ControlIWant{{MessageIDs: all}},
			Idontwant: []*pubsubpb.ControlIDontWant{{MessageIDs: all}},
			Graft:     []*pubsubpb.ControlGraft{{TopicID: topic}},
			Prune:     []*pubsubpb.ControlPrune{{TopicID: topic, Peers: others, Backoff: new(uint64(3600))}},
		}})
	}
}
