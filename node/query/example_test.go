package query_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/query"
)

// A node registers a responder and asks all members that have a tag. In this network of one, it is the only target.
func Example() {
	dir, err := os.MkdirTemp("", "query-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir, cfg.Node.Name, cfg.Node.Tags = dir, "web1", map[string]string{"role": "web"}
	n, err := node.New(cfg, node.Options{})
	if err != nil {
		log.Fatal(err)
	}
	_, err = n.Queries().Respond("shout", func(_ context.Context, r query.Request) ([]byte, error) {
		if r.From != n.Info().ID { // in an open network anybody can ask
			return nil, query.ErrDenied
		}
		return []byte(strings.ToUpper(string(r.Payload))), nil
	})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- n.Run(ctx) }()
	defer func() { cancel(); <-stopped }()
	<-n.Ready()

	for _, name := range []string{"shout", "whisper"} {
		for a, err := range n.Queries().Query(ctx, name, []byte("hello"), query.Options{Tags: map[string]string{"role": "web"}}) {
			switch {
			case err != nil:
				log.Fatal(err)
			case a.Reason != "":
				fmt.Printf("%s: %s\n", a.Name, a.Reason)
			default:
				fmt.Printf("%s: %s\n", a.Name, a.Payload)
			}
		}
	}
	// Output:
	// web1: HELLO
	// web1: no-responder
}
