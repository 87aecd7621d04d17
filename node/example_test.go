package node_test

import (
	"context"
	"fmt"
	"log"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

// Two nodes run in memory. The second joins the first, and then has its state.
func Example() {
	ctx := context.Background()
	first, err := node.Start(ctx, node.DefaultConfig(node.ProfileLocal), node.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer first.Close()
	topic, err := first.Topic("main")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := topic.Set(ctx, "color", []byte("teal"), replica.WriteOptions{}); err != nil {
		log.Fatal(err)
	}

	second, err := node.Start(ctx, node.DefaultConfig(node.ProfileLocal), node.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer second.Close()
	if err := second.Join(ctx, first.Addrs()...); err != nil {
		log.Fatal(err)
	}
	if topic, err = second.Topic("main"); err != nil {
		log.Fatal(err)
	}
	color, err := topic.Get(ctx, "color", "")
	fmt.Println(string(color.Value), err)
	// Output: teal <nil>
}
