package docs_test

import (
	"context"
	"fmt"

	"github.com/p2pnode/p2pnode/node/client"
)

// The example of package client runs the same calls.
var _ = talk

func talk(ctx context.Context) error {
	c, err := client.NewClient(client.Config{UserKeys: true})
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.Set(ctx, "app/color", []byte("teal"), client.WriteOptions{}); err != nil {
		return err
	}
	for change, err := range c.Watch(ctx, "app/") {
		if err != nil {
			return err
		}
		fmt.Println(change.Kind, change.Key, string(change.Value))
	}
	return nil
}
