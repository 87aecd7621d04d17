package main

import (
	"context"
	"time"

	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/network"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// fleet is a set of fake owners that an enemy has created and that send beats like members.
type fleet struct {
	*enemy
	owners []*owner
	told   map[*owner]uint32 // newest beat revealed for each owner
	beats  *talk             // the enemy's beat stream; nil while the node has enough neighbours
}

func newFleet(e *enemy) *fleet { return &fleet{enemy: e, told: map[*owner]uint32{}} }

// due returns up to most owners whose next beat is due, and those beats.
func (f *fleet) due(now time.Time, most int) (owners []*owner, beats []wire.Beat) {
	for _, o := range f.owners {
		if k := o.beat(now); k > f.told[o] && len(beats) < most {
			owners, beats = append(owners, o), append(beats, o.chain.Beat(k))
			f.told[o] = k
		}
	}
	return owners, beats
}

// grow creates n more owners and sends them to the node.
func (f *fleet) grow(ctx context.Context, n int) error {
	var members, main []wire.SyncUpdate
	for range n {
		o := newOwner(f.network, hour)
		o.write(wire.Members, o.description()...)
		o.write("main", set("~/x", []byte("x")))
		members, main = append(members, o.offered(wire.Members)...), append(main, o.offered("main")...)
		f.owners = append(f.owners, o)
	}
	f.sent(n)
	return f.teach(ctx, members, main)
}

// members creates more owners in each turn, and keeps them all alive.
func members(e *enemy) turn {
	const (
		batch = 8
		most  = 2048
	)
	f := newFleet(e)
	return func(ctx context.Context) error {
		if len(f.owners) < most {
			if err := f.grow(ctx, batch); err != nil {
				f.siege.refused(f.assault, err) // the existing owners stay alive
			}
		}
		return f.live(ctx)
	}
}

// live keeps the fleet alive. It sends the owners' beats on the enemy's beat stream or, without one, new digests.
func (f *fleet) live(ctx context.Context) error {
	const batch = 8 // digests per turn; beats are much cheaper
	if f.beats == nil {
		f.beats = f.neighbour(ctx)
	}
	if f.beats == nil {
		alive, _ := f.due(time.Now(), batch)
		rpc := &pubsubpb.RPC{}
		for _, o := range alive {
			rpc.Publish = append(rpc.Publish, o.message(wire.Members, o.write(wire.Members)))
		}
		return f.rpc(ctx, rpc)
	}
	own := f.chain.Beat(max(1, f.beat(time.Now())))
	_, others := f.due(time.Now(), wire.MaxFrameBeats-1)
	_ = f.beats.SetDeadline(time.Now().Add(patience))
	if f.beats.out.WriteMsg(wire.MarshalBeatFrame(&wire.BeatFrame{Beats: append([]wire.Beat{own}, others...)})) != nil {
		f.beats = nil
	}
	return nil
}

// neighbour opens a beat stream. It returns nil if the node refuses it.
func (e *enemy) neighbour(ctx context.Context) *talk {
	t, err := e.open(ctx, e.protocol("beat"))
	if err != nil {
		return nil
	}
	u := e.write(wire.Members)
	hello := &wire.BeatFrame{Hello: &wire.BeatHello{Topics: []string{wire.Members, "main"}}, Digest: &u.Signed}
	if t.out.WriteMsg(wire.MarshalBeatFrame(hello)) != nil {
		return nil
	}
	go drain(t.Stream)
	return t
}

// drain discards data until the stream ends.
func drain(s network.Stream) {
	b := make([]byte, 4096)
	for {
		if _, err := s.Read(b); err != nil {
			s.Reset()
			return
		}
	}
}
