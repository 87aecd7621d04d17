package live_test

import (
	"context"
	"fmt"
	"log"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"

	"github.com/p2pnode/p2pnode/gossipstate/aggregate/live"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Two members report their load, and one of them waits until its aggregate covers both.
func Example() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	firstHost, first := startMember(ctx)
	defer firstHost.Close()
	secondHost, second := startMember(ctx)
	defer secondHost.Close()
	if err := secondHost.Connect(ctx, *host.InfoFromHost(firstHost)); err != nil {
		log.Fatal(err)
	}

	if _, err := first.Set(ctx, "load", 0.5, live.Options{}); err != nil {
		log.Fatal(err)
	}
	if _, err := second.Set(ctx, "load", 1.5, live.Options{}); err != nil {
		log.Fatal(err)
	}
	for r, err := range first.Watch(ctx, "load", live.Filter{}) {
		if err != nil {
			log.Fatal(err)
		}
		if r.Count == 2 {
			fmt.Println("sum", r.Sum, "median", r.Quantile(0.5), "max", r.Max.Value)
			break
		}
	}
	// Output: sum 2 median 1 max 1.5
}

// startMember runs a replica and an aggregator on a new host, until ctx ends.
func startMember(ctx context.Context) (host.Host, *live.Aggregator) {
	h, err := libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
	if err != nil {
		log.Fatal(err)
	}
	ps, err := pubsub.NewGossipSub(ctx, h)
	if err != nil {
		log.Fatal(err)
	}
	cfg := replica.DefaultConfig("example")
	cfg.FirstSync = 0 // a new network has no earlier state to wait for
	r, err := replica.New(h, ps, cfg)
	if err != nil {
		log.Fatal(err)
	}
	a, err := live.New(r, live.DefaultConfig())
	if err != nil {
		log.Fatal(err)
	}
	go r.Run(ctx)
	go a.Run(ctx)
	return h, a
}
