package main

import (
	"context"
	"encoding/binary"
	"math/rand/v2"

	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// broken lists stream prefixes that no frame reader can accept.
var broken = [][]byte{
	append(binary.AppendUvarint(nil, 1<<62), "more than there is"...),
	append(binary.AppendUvarint(nil, 64<<20), "more than it may be"...),
	append(binary.AppendUvarint(nil, 1000), "cut off"...),
	{0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80},
	{0},
	{4, 0xff, 0xff, 0xff, 0xff},
}

// frames sends oversized, truncated and invalid frames on every protocol, and then floods the node with valid ones.
func frames(e *enemy) turn {
	ids := []protocol.ID{e.protocol("sync"), e.protocol("beat"), e.protocol("peers"), e.protocol("kad")}
	return func(ctx context.Context) error {
		for _, id := range ids {
			t, err := e.open(ctx, id)
			if err != nil {
				return err
			}
			_, _ = t.Write(broken[rand.IntN(len(broken))]) // the node may have reset it
			_ = t.CloseWrite()
			e.sent(1)
		}
		return e.questions(ctx)
	}
}

// questions sends as many requests as possible on one sync stream, and never reads the responses.
func (e *enemy) questions(ctx context.Context) error {
	t, err := e.greet(ctx)
	if err != nil {
		return err
	}
	defer t.Reset()
	for i := range 200 {
		f := &wire.SyncFrame{Ask: &wire.SyncAsk{Topic: "main"}}
		if i%2 == 1 {
			f = &wire.SyncFrame{Wants: &wire.SyncWants{Topic: wire.Members, Digests: true}}
		}
		if t.say(f) != nil {
			return nil // the node has ended the stream, or is blocked on sending its responses
		}
		e.sent(1)
	}
	return nil
}

// greedy repeatedly claims to hold no state, and never reads the responses.
func greedy(e *enemy) turn {
	return func(ctx context.Context) error {
		t, err := e.greet(ctx)
		if err != nil {
			return err
		}
		e.sent(1)
		return t.say(&wire.SyncFrame{Items: &wire.SyncItems{Topic: "main"}})
	}
}
