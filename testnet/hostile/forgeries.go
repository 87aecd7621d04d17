package main

import (
	"context"
	"math/rand/v2"

	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// forgery is an update that its owner did not sign for the topic, and the identity that publishes it.
type forgery struct {
	by     *owner
	update wire.Update
}

// forged returns one forgery of each kind.
func (e *enemy) forged(topic string) []forgery {
	honest, err := replica.OwnerOf(e.node.ID)
	must(err)
	value := set("~/x", []byte("x"))
	stolen, abroad, elsewhere := newOwner(e.network, 1), newOwner("elsewhere", 1), newOwner(e.network, 1)
	stolen.id, stolen.self.ID, stolen.self.Generation = honest, honest, 1<<62 // claims to be a much newer state of the node itself
	all := []forgery{{stolen, stolen.write(topic, value)}, {abroad, abroad.write(topic, value)}}
	abroad.network = e.network
	other := elsewhere.write(topic+"-2", value)
	if topic != wire.Members { // only digests on members have beat fields
		all = append(all, forgery{elsewhere, other})
	}
	unsigned, changed := newOwner(e.network, 1), newOwner(e.network, 1)
	all = append(all, forgery{unsigned, unsigned.write(topic, value)}, forgery{changed, changed.write(topic, value)})
	all[len(all)-2].update.Signed.Signature[0] ^= 1
	all[len(all)-1].update.Entries[0].Value = []byte("y") // no longer matches the Merkle root
	return all
}

// forgeries sends forged updates, as rumors and over sync.
func forgeries(e *enemy) turn {
	return func(ctx context.Context) error {
		rpc := &pubsubpb.RPC{}
		for _, topic := range []string{wire.Members, "main"} {
			for _, f := range e.forged(topic) {
				rpc.Publish = append(rpc.Publish, f.by.message(topic, f.update))
			}
		}
		e.sent(len(rpc.Publish))
		if err := e.rpc(ctx, rpc); err != nil {
			return err
		}
		all := e.forged(wire.Members)
		e.sent(1)
		// The node is expected to end this session. The next turn sends another forgery.
		_ = e.teach(ctx, []wire.SyncUpdate{{Update: all[rand.IntN(len(all))].update}}, nil)
		return nil
	}
}

// equivocation publishes two different states per owner with the same generation and version.
func equivocation(e *enemy) turn {
	const batch = 8
	return func(ctx context.Context) error {
		rpc := &pubsubpb.RPC{}
		for range batch {
			o := newOwner(e.network, 1)
			for _, topic := range []string{wire.Members, "main"} {
				for _, value := range []string{"yes", "no"} {
					o.states = map[string]*gossipstate.State{}
					rpc.Publish = append(rpc.Publish, o.message(topic, o.write(topic, set("~/x", []byte(value)))))
				}
			}
		}
		e.sent(batch)
		return e.rpc(ctx, rpc)
	}
}
