package fleet

// This file holds the follower that runs beside a machine that is cut off. It must not pass for a member there.

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/conngater"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// followerSyncTime bounds the wait for a follower's first sync. Its machine may be unable to serve one.
const followerSyncTime = 5 * time.Second

// grantFollower admits the identity that all followers use.
func (f *fleet) grantFollower() {
	key, _, err := crypto.GenerateEd25519Key(nil)
	f.must(err)
	id, err := peer.IDFromPrivateKey(key)
	f.must(err)
	f.followerKey = key
	f.run(f.authority, "access", "grant", id.String())
}

// onlyPeer keeps a follower from carrying state across the partition.
type onlyPeer struct {
	*conngater.BasicConnectionGater
	id peer.ID
}

func (g onlyPeer) InterceptPeerDial(id peer.ID) bool { return id == g.id }

// attachFollower starts a follower that can reach only m. It runs until stopFollower is called.
func (f *fleet) attachFollower(m *machine) {
	target, err := peer.AddrInfoFromString(m.address + "/p2p/" + m.id)
	f.must(err)
	authority, err := peer.Decode(f.authority.id)
	f.must(err)
	cfg := replica.DefaultConfig(networkName)
	cfg.Topics = m.topics
	cfg.Gate, err = replica.NewGate(authority)
	f.must(err)

	allowAll, err := conngater.NewBasicConnectionGater(nil)
	f.must(err)
	gater := libp2p.ConnectionGater(onlyPeer{allowAll, target.ID})
	host, err := libp2p.New(libp2p.Identity(f.followerKey), libp2p.NoListenAddrs, gater)
	f.must(err)
	ctx, stop := context.WithCancel(f.t.Context())
	f.stopFollower = func() { stop(); host.Close() }
	gossip, err := pubsub.NewGossipSub(ctx, cfg.Gate.Guard(host))
	f.must(err)
	follower, err := replica.Subscribe(host, gossip, cfg)
	f.must(err)
	go follower.Run(ctx)

	syncing, cancel := context.WithTimeout(ctx, followerSyncTime)
	defer cancel()
	if err = host.Connect(syncing, *target); err == nil {
		err = follower.AwaitSync(syncing)
	}
	if err != nil {
		f.logf("  the follower of %s has not synced: %v", m.name, err)
	}
}
