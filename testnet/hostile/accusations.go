package main

import (
	"context"
	"slices"

	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// accusations makes a fleet of members accuse all honest nodes, always based on the newest proof of life that the node
// has. Every second round claims that their connections were refused.
func accusations(e *enemy) turn {
	const accusers = 16
	f, n := newFleet(e), 0
	return func(ctx context.Context) error {
		if len(f.owners) < accusers {
			return f.grow(ctx, accusers)
		}
		list, err := e.proofs(ctx)
		if err != nil {
			return err
		}
		n++
		for i := range list {
			list[i].Refused = n%2 == 0
		}
		rpc, value := &pubsubpb.RPC{}, liveness.MarshalAccusations(list)
		for _, o := range f.owners {
			rpc.Publish = append(rpc.Publish, o.message(wire.Members, o.write(wire.Members, set(liveness.SuspectsKey, value))))
		}
		e.sent(len(f.owners) * len(list))
		return e.rpc(ctx, rpc)
	}
}

// proofs returns accusations against all attacked nodes, based on the newest proofs of life that the enemy's target
// has.
func (e *enemy) proofs(ctx context.Context) ([]liveness.Accusation, error) {
	t, err := e.greet(ctx)
	if err != nil {
		return nil, err
	}
	defer t.Reset()
	var wants []wire.Want
	for _, node := range e.siege.nodes {
		id, err := replica.OwnerOf(node.ID)
		must(err)
		wants = append(wants, wire.Want{Owner: id})
	}
	slices.SortFunc(wants, func(a, b wire.Want) int { return a.Owner.Compare(b.Owner) })
	if err := t.say(&wire.SyncFrame{Wants: &wire.SyncWants{Topic: wire.Members, Wants: wants}}); err != nil {
		return nil, err
	}
	var list []liveness.Accusation
	for {
		f, err := t.hear()
		if err != nil || f.Done {
			return list, err
		}
		if f.Update == nil || f.Update.Update.More {
			continue
		}
		d := f.Update.Update.Digest
		a := liveness.Accusation{Owner: d.Owner, Last: liveness.Proof{Generation: d.Generation, Version: d.Version}}
		if b := f.Update.Beat; b != nil {
			a.Last.Index, a.Preimage = b.Index, b.Preimage
		}
		list = append(list, a)
	}
}
