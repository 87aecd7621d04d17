package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/p2pnode/p2pnode/node/client"
)

// A client sets a key, reads it, and finds it again with a watch.
func Example() {
	ctx := context.Background()
	c, err := client.NewClient(client.Config{UserKeys: true}) // finds the node of 'p2pnode run'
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
}
