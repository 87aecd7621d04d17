package handler_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/handler"
)

// A node answers the query "shout" with the output of tr, which reads the payload from its standard input.
func Example() {
	dir, err := os.MkdirTemp("", "handler-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir = dir
	cfg.Handlers = []handler.Config{{On: "query:shout", Command: []string{"tr", "a-z", "A-Z"}}}
	n, err := node.New(cfg, node.Options{})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- n.Run(ctx) }()
	defer func() { cancel(); <-stopped }()
	<-n.Ready()

	answer, err := n.Queries().Ask(ctx, n.Info().ID, "shout", []byte("hello; $(id)"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", answer.Payload)
	for _, h := range n.Handlers() {
		fmt.Println(h.Name, "succeeded:", h.Succeeded)
	}
	// Output:
	// HELLO; $(ID)
	// query:shout succeeded: 1
}
