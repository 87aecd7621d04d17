package api_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// A client sets a key, reads it, and finds it again with a watch.
func Example() {
	ctx := context.Background()
	addr, stop := startNode(ctx) // for a node of 'p2pnode run', use the address that it prints
	defer stop()

	client, err := api.NewClient(addr)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	if _, err := client.Set(ctx, "app/color", []byte("teal"), api.WriteOptions{}); err != nil {
		log.Fatal(err)
	}
	color, err := client.Get(ctx, "app/color", "")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(color.Value))

	for event, err := range client.WatchState(ctx, api.WatchOptions{Prefix: "app/", Initial: true}) {
		if err != nil {
			log.Fatal(err)
		}
		if event.Kind == api.EventSynced { // the existing keys have been sent, and live changes would follow
			break
		}
		fmt.Println(event.Kind, event.Value.Key)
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
	server, err := api.New(n, api.Config{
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
