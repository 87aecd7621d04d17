package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/discovery"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file attacks the push trees.

// pushing returns a turn that sends the frame of next. The enemy first becomes a holder of main. It passes the frames
// that it is sent to heard, and forwards nothing.
func (e *enemy) pushing(heard func(*wire.PushFrame), next func() *wire.PushFrame) turn {
	id := protocol.ID(discovery.Rendezvous(e.network) + "/push/4.0.0")
	e.host.SetStreamHandler(id, func(s network.Stream) {
		defer s.Reset()
		t := newTalk(s)
		_ = s.SetDeadline(noDeadline)
		for b, err := t.in.ReadMsg(); err == nil; b, err = t.in.ReadMsg() {
			if f, err := wire.UnmarshalPushFrame(b); err == nil {
				heard(&f)
			}
		}
	})
	var out *talk
	return func(ctx context.Context) (err error) {
		if out == nil {
			member, state := e.write(wire.Members), e.write("main", set("~/x", nil))
			if err := e.teach(ctx, []wire.SyncUpdate{{Update: member}}, []wire.SyncUpdate{{Update: state}}); err != nil {
				return err
			}
			if out, err = e.open(ctx, id); err != nil {
				return err
			}
		}
		f := next()
		f.Topic = cmp.Or(f.Topic, "main")
		e.sent(len(f.Messages) + len(f.Haves) + len(f.Grafts))
		_ = out.SetDeadline(time.Now().Add(patience))
		return out.out.WriteMsg(wire.MarshalPushFrame(f))
	}
}

func pushed(m *pubsubpb.Message) *wire.PushMessage {
	return &wire.PushMessage{Seqno: [8]byte(m.Seqno), Signature: [64]byte(m.Signature), Data: m.Data}
}

// pushes sends more messages of one owner than are taken, which also makes the topic busy. It leaves gaps between them,
// and now and then forges one.
func pushes(e *enemy) turn {
	const batch, forgeEvery = 8, 500
	return e.pushing(func(*wire.PushFrame) {}, func() *wire.PushFrame {
		f := &wire.PushFrame{}
		for range batch {
			m := e.message("main", e.write("main", set("~/x", make([]byte, 4000))))
			if rand.IntN(forgeEvery) == 0 {
				m.Seqno[0]++
			}
			f.Messages = append(f.Messages, pushed(m))
		}
		f.Messages = f.Messages[rand.IntN(2):]
		return f
	})
}

// trees announces versions and owners that do not exist, requests all kept messages again and again, and acknowledges
// a second late.
func trees(e *enemy) turn {
	const invented, remembered = 256, 64
	var mu sync.Mutex
	var ack atomic.Uint64
	owners := map[wire.ShortID]bool{}
	heard := func(f *wire.PushFrame) {
		if f.Ask != 0 {
			time.AfterFunc(time.Second, func() { ack.Store(f.Ask) })
		}
		mu.Lock()
		defer mu.Unlock()
		if len(owners) >= remembered {
			return
		}
		for _, have := range f.Haves {
			owners[have.Owner] = true
		}
		for _, m := range f.Messages {
			if u, err := wire.UnmarshalUpdate(m.Data); err == nil {
				owners[u.Digest.Owner.Short()] = true
			}
		}
	}
	return e.pushing(heard, func() *wire.PushFrame {
		mu.Lock()
		defer mu.Unlock()
		f := &wire.PushFrame{Ack: ack.Swap(0)}
		for owner := range owners {
			f.Haves = append(f.Haves, wire.PushVersion{Owner: owner, Version: math.MaxUint32})
			f.Grafts = append(f.Grafts, wire.PushVersion{Owner: owner})
		}
		for range invented {
			f.Haves = append(f.Haves, wire.PushVersion{Owner: wire.ShortID(rand.Uint64()), Version: 1})
		}
		return f
	})
}

// distances claims to have no distance to all nodes and to the other liars, which attracts paths. It lets its node measure the connection,
// forwards nothing, and changes its list with every turn, so that all trees must be computed again.
func distances(e *enemy) turn {
	var ack atomic.Uint64
	heard := func(f *wire.PushFrame) {
		if f.Topic == wire.Members && f.Ask != 0 {
			ack.Store(f.Ask)
		}
	}
	return e.pushing(heard, func() *wire.PushFrame {
		u := e.write(wire.Members, set("push/peers", e.inventRoundTrips()))
		return &wire.PushFrame{Topic: wire.Members, Ack: ack.Swap(0), Messages: []*wire.PushMessage{pushed(e.message(wire.Members, u))}}
	})
}

// inventRoundTrips returns a list of peers as in section 11 of the protocol. All are near, and the flags are random.
func (e *enemy) inventRoundTrips() []byte {
	const maxPeers, shortcut = 24, 2
	e.siege.liars.Store(e.id.Short(), true)
	var peers []wire.ShortID
	for _, node := range e.siege.nodes {
		owner, err := replica.OwnerOf(node.ID)
		must(err)
		peers = append(peers, owner.Short())
	}
	for liar := range e.siege.liars.Range {
		peers = append(peers, liar.(wire.ShortID))
	}
	peers = peers[:min(len(peers), maxPeers)]
	slices.Sort(peers)
	list := append(binary8(uint64(e.self.Generation)), byte(rand.IntN(2)))
	for _, peer := range slices.Compact(peers) {
		list = append(binary.BigEndian.AppendUint64(list, uint64(peer)), 0, byte(shortcut*rand.IntN(2)))
	}
	return list
}
