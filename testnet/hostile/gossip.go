package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"google.golang.org/protobuf/proto"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// rpc writes one gossipsub RPC directly to the stream, because a real pubsub instance would refuse to send it.
func (e *enemy) rpc(ctx context.Context, m *pubsubpb.RPC) error {
	if e.gossips == nil {
		t, err := e.open(ctx, pubsub.GossipSubID_v11)
		if err != nil {
			return err
		}
		e.gossips = t.Stream
	}
	b, err := proto.Marshal(m)
	must(err)
	if err := e.gossips.SetDeadline(time.Now().Add(patience)); err != nil {
		return err
	}
	_, err = e.gossips.Write(append(binary.AppendUvarint(nil, uint64(len(b))), b...))
	return err
}

// message returns the signed pubsub message with which the owner publishes u on topic.
func (o *owner) message(topic string, u wire.Update) *pubsubpb.Message {
	m := &pubsubpb.Message{
		From: []byte(o.peer), Topic: new(replica.GossipTopic(o.network, topic)), Data: wire.MarshalUpdate(&u),
		Seqno: binary8(rand.Uint64()),
	}
	return o.signed(m)
}

// signed signs a message as pubsub does.
func (o *owner) signed(m *pubsubpb.Message) *pubsubpb.Message {
	m.Signature = nil
	b, err := proto.Marshal(m)
	must(err)
	m.Signature = o.sign(append([]byte(pubsub.SignPrefix), b...))
	return m
}

// topics subscribes to random topic names that resemble those of the network.
func topics(e *enemy) turn {
	const names = 250 // p2pnode ignores an RPC with more than 256
	return func(ctx context.Context) error {
		subscribe, graft := &pubsubpb.RPC{}, &pubsubpb.ControlMessage{}
		for range names {
			name := new(fmt.Sprintf("/p2pnode/%s/state/%x/1", e.network, rand.Uint64()))
			subscribe.Subscriptions = append(subscribe.Subscriptions, &pubsubpb.RPC_SubOpts{Subscribe: new(true), Topicid: name})
			graft.Graft = append(graft.Graft, &pubsubpb.ControlGraft{TopicID: name})
		}
		subscribe.Control = graft
		e.sent(names)
		return e.rpc(ctx, subscribe)
	}
}

// keys writes new keys in each turn, and deletes the oldest to stay within the limit.
func keys(e *enemy) turn {
	const (
		batch = 50                          // new keys in one turn
		kept  = wire.MaxEntries*3/4 - batch // live keys; the rest of the limit is left for tombstones
	)
	n := 0
	name := func(i int) string { return fmt.Sprintf("app/%s/%d", e.id, i) }
	return func(ctx context.Context) error {
		rpc := &pubsubpb.RPC{}
		if n == 0 {
			rpc.Publish = append(rpc.Publish, e.message(wire.Members, e.write(wire.Members)))
		}
		var writes []gossipstate.Mutation
		for range batch {
			writes = append(writes, set(name(n), make([]byte, 200)))
			if n >= kept {
				writes = append(writes, gossipstate.Mutation{Key: name(n - kept), Delete: true})
			}
			n++
		}
		rpc.Publish = append(rpc.Publish, e.message("main", e.write("main", writes...)))
		e.sent(batch)
		return e.rpc(ctx, rpc)
	}
}

// published publishes batch new owners per turn, each with a name and one value of size bytes. They then stay silent.
func published(batch, size int) func(*enemy) turn {
	return func(e *enemy) turn {
		return func(ctx context.Context) error {
			for range batch {
				o := newOwner(e.network, 1)
				rpc := &pubsubpb.RPC{Publish: []*pubsubpb.Message{
					o.message(wire.Members, o.write(wire.Members, set("node.name", []byte(o.id.String())))),
					o.message("main", o.write("main", set("app/"+o.id.String(), make([]byte, size)))),
				}}
				if err := e.rpc(ctx, rpc); err != nil {
					return err
				}
				e.sent(1)
			}
			return nil
		}
	}
}

// floods publishes valid rumors of one owner faster than the rate limit allows.
func floods(e *enemy) turn {
	const batch = 50
	return func(ctx context.Context) error {
		rpc := &pubsubpb.RPC{Publish: []*pubsubpb.Message{e.message(wire.Members, e.write(wire.Members))}}
		for range batch {
			rpc.Publish = append(rpc.Publish, e.message("main", e.write("main", set("~/x", binary8(rand.Uint64())))))
		}
		e.sent(batch)
		return e.rpc(ctx, rpc)
	}
}
