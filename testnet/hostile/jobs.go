package main

import (
	"context"
	"fmt"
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
	payload := make([]byte, 76)
	copy(payload, binary8(rand.Uint64()))
	definition := fmt.Appendf(nil, `{"kind":%q,"payload":"%x","range":"0:16","target":%q,"stop":"all","cell":"1","submitted":"%d"}`,
		sha256d.Kind{}.Name(), payload, nonce.Target{31: 1}, time.Now().UnixMilli())
	key := nonce.Prefix + nonce.NewJobID(nonce.ID(o.id), definition).String()
	return []gossipstate.Mutation{set(key, definition), set(key+"/lease", []byte(`{"cells":"1"}`))}
}
