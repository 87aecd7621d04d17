package main

import (
	"context"
	"math/rand/v2"
	"time"

	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/sha256d"
)

// jobs keeps submitting tiny jobs, and publishes a lease for each.
func jobs(e *enemy) turn {
	const batch = 4
	return func(ctx context.Context) error {
		o, rpc := newOwner(e.network, 1), &pubsubpb.RPC{}
		var writes []gossipstate.Mutation
		for range batch {
			writes = append(writes, o.job()...)
		}
		rpc.Publish = append(rpc.Publish, o.message(wire.Members, o.write(wire.Members)), o.message("main", o.write("main", writes...)))
		e.sent(batch)
		return e.rpc(ctx, rpc)
	}
}

// job returns the mutations that define a search without results, and a lease on it.
func (o *owner) job() []gossipstate.Mutation {
	job := nonce.Job{
		Kind: sha256d.Kind{}.Name(), Payload: make([]byte, 76), Range: nonce.Range{End: 16}, Target: nonce.Target{31: 1}, Stop: nonce.All, Cell: 1,
		Submitted: time.Now(),
	}
	copy(job.Payload, binary8(rand.Uint64()))
	definition := nonce.EncodeJob(&job)
	key := nonce.Prefix + nonce.NewJobID(nonce.ID(o.id), definition).String()
	return []gossipstate.Mutation{set(key, definition), set(key+"/lease", nonce.EncodeLease(nonce.Lease{Cells: nonce.Single(1)}))}
}
