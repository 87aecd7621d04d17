package main

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/libp2p/go-libp2p/p2p/protocol/identify"
	identifypb "github.com/libp2p/go-libp2p/p2p/protocol/identify/pb"
	"google.golang.org/protobuf/proto"
)

// descriptions keeps sending the node identify messages with different contents, some with the peer records of other
// identities.
func descriptions(e *enemy) turn {
	const protocols, addrs = 60, 16
	return func(ctx context.Context) error {
		who := []*owner{e.owner, newOwner(e.network, 1)}[rand.IntN(2)]
		m := &identifypb.Identify{AgentVersion: new(fmt.Sprintf("%01000x", rand.Uint64())), SignedPeerRecord: who.record(nowhere())}
		for range protocols {
			m.Protocols = append(m.Protocols, fmt.Sprintf("/p2pnode/%s/%x/1.0.0", e.network, rand.Uint64()))
		}
		for range addrs {
			for _, a := range nowhere() {
				m.ListenAddrs = append(m.ListenAddrs, a.Bytes())
			}
		}
		b, err := proto.Marshal(m)
		must(err)
		t, err := e.open(ctx, identify.IDPush)
		if err != nil {
			return err
		}
		defer t.Reset()
		if err := t.out.WriteMsg(b); err != nil {
			return err
		}
		e.sent(1)
		return t.over()
	}
}
