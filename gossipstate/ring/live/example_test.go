package live_test

import (
	"context"
	"fmt"
	"log"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/gossipstate/ring/live"
)

// A node joins a ring with handoff, copies what it gains, and then serves keys.
func Example() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	rings, stop := startRings(ctx) // in a whole node, use Node.Ring
	defer stop()

	cache, err := rings.Ring(ctx, "cache")
	check(err)
	options := ring.DefaultOptions()
	options.Zone, options.Handoff = "rack-1", true
	check(cache.Join(ctx, options))

	for change, err := range cache.Watch(ctx, 3) {
		check(err)
		if change.Member {
			fmt.Printf("copy %d partitions from %d sources\n", len(change.Gained), len(change.Sources))
			check(cache.Ready(ctx, change.Fingerprint))
			break // a real member keeps watching
		}
	}
	placement := cache.Lookup([]byte("user/42"), 3)
	fmt.Printf("partition %d is served by %d member\n", placement.Partition, len(placement.Serving))
	// Output:
	// copy 16384 partitions from 0 sources
	// partition 16356 is served by 1 member
}

// startRings runs a replica and its rings on a host that is connected to no other.
func startRings(ctx context.Context) (rings *live.Rings, stop func()) {
	h, err := libp2p.New(libp2p.NoListenAddrs)
	check(err)
	ps, err := pubsub.NewGossipSub(ctx, h)
	check(err)
	cfg := replica.DefaultConfig("example-app")
	cfg.FirstSync = 0
	r, err := replica.New(h, ps, cfg)
	check(err)
	rings, err = live.New(r, live.DefaultConfig())
	check(err)
	go r.Run(ctx)
	go rings.Run(ctx)
	return rings, func() {
		r.Close()
		h.Close()
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
