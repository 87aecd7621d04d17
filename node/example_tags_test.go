package node_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/p2pnode/p2pnode/node"
)

func ExampleNode_SetTags() {
	dir, err := os.MkdirTemp("", "p2pnode")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir, cfg.Work.Enabled = dir, false
	cfg.Node.Tags = map[string]string{"role": "replica", "zone": "eu"}
	n, err := node.New(cfg, node.Options{})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- n.Run(ctx) }()
	defer func() { stop(); <-done }()

	tags, err := n.SetTags(ctx, node.TagChange{Set: map[string]string{"role": "primary"}})
	fmt.Println(tags.Current, err)
	tags, err = n.SetTags(ctx, node.TagChange{Reset: true})
	fmt.Println(tags.Current, err)
	// Output:
	// map[role:primary zone:eu] <nil>
	// map[role:replica zone:eu] <nil>
}
