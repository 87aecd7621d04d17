package live_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/p2pnode/p2pnode/gossipstate/broadcast"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/node"
)

// A node runs a Broadcaster on each of its topics. A program with its own replica calls New and Run instead.
func Example() {
	dir, err := os.MkdirTemp("", "broadcast")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir = dir
	n, err := node.New(cfg, node.Options{})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- n.Run(ctx) }()
	defer func() { stop(); <-stopped }()

	events, err := n.Broadcaster("")
	if err != nil {
		log.Fatal(err)
	}
	for _, version := range []string{"v1", "v2"} {
		if _, err := events.Send(ctx, "deploy", []byte(version), live.SendOptions{Order: broadcast.Causal}); err != nil {
			log.Fatal(err)
		}
	}

	// next handles one delivery, and returns the cursor after it. The cursor can be stored, and is valid on any node.
	next := func(o live.SubscribeOptions) (cursor live.Cursor) {
		for d, err := range events.Subscribe(ctx, o) {
			switch {
			case err != nil:
				log.Fatal(err)
			case d.Gap != nil:
				fmt.Println("missed events of", d.Gap.Author)
			default:
				fmt.Printf("%s #%d: %s\n", d.Event.Name, d.Event.ID.Seq, d.Event.Payload)
			}
			cursor = d.Cursor()
			break
		}
		return cursor
	}
	cursor := next(live.SubscribeOptions{Name: "deploy", Replay: true})
	next(live.SubscribeOptions{Name: "deploy", After: &cursor})
	// Output:
	// deploy #1: v1
	// deploy #2: v2
}
