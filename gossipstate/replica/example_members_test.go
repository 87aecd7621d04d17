package replica_test

import (
	"context"
	"fmt"
	"log"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// The snapshot shows this node with its first tags, and a later event shows the change.
func ExampleReplica_FollowMembers() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	a := newApp(ctx)
	defer a.Close()
	if err := a.state.Describe(ctx, replica.Description{Name: "db1", Tags: map[string]string{"role": "standby"}}); err != nil {
		log.Fatal(err)
	}

	for e, err := range a.state.FollowMembers(ctx) {
		switch {
		case err != nil:
			log.Fatal(err)
		case e.Kind == replica.Synced:
			if err := a.state.SetTags(ctx, map[string]string{"role": "primary"}); err != nil {
				log.Fatal(err)
			}
		case e.Kind == replica.Put:
			fmt.Println(e.New.Name, e.New.Status, e.Old.Tags, "->", e.New.Tags)
		}
		if e.New.Tags["role"] == "primary" {
			break
		}
	}
	// Output:
	// db1 alive map[] -> map[role:standby]
	// db1 alive map[role:standby] -> map[role:primary]
}
