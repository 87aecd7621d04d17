package client_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/client"
)

// A client sets a key, reads it, and finds it again with a watch.
func Example() {
	ctx := context.Background()
	addr, stop := startNode(ctx) // stands in for 'p2pnode run'
	defer stop()

	c, err := client.NewClient(client.Config{API: addr}) // client.Config{} finds the node of 'p2pnode run'
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Set(ctx, "app/color", []byte("teal"), client.WriteOptions{}); err != nil {
		log.Fatal(err)
	}
	color, err := c.Get(ctx, "app/color")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(color.Value))

	for change, err := range c.Watch(ctx, "app/") {
		if err != nil {
			log.Fatal(err)
		}
		if change.Kind == client.Synced { // live changes would follow
			break
		}
		fmt.Println(change.Kind, change.Key)
	}
	// Output:
	// teal
	// put app/color
}

// startNode runs a node in this process, and serves its API on a Unix socket.
func startNode(ctx context.Context) (addr string, stop func()) {
	dir, err := os.MkdirTemp("", "p2pnode")
	if err != nil {
		log.Fatal(err)
	}
	n, err := node.Start(ctx, node.DefaultConfig(node.ProfileLocal), node.Options{})
	if err != nil {
		log.Fatal(err)
	}
	server, err := api.New(api.Of(n), api.Config{
		Listen: "unix:" + filepath.Join(dir, "api.sock"),
		Logger: slog.Default(),
		Stop:   func() { go n.Close() },
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := server.Listen(); err != nil {
		log.Fatal(err)
	}
	go server.Serve(ctx)
	return server.Addr(), func() {
		server.Close()
		n.Close()
		os.RemoveAll(dir)
	}
}
