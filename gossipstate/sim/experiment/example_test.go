package experiment_test

import (
	"context"
	"fmt"
	"log"

	"github.com/p2pnode/p2pnode/gossipstate/sim/experiment"
)

// How many rounds does an update need to reach 1,000 nodes if each node calls one peer per round?
func Example() {
	for _, model := range []experiment.Model{experiment.Push, experiment.Pull, experiment.PushPull} {
		cfg := experiment.DefaultConfig(model)
		cfg.Nodes, cfg.Fanout = 1000, 1
		result, err := experiment.Run(context.Background(), cfg, nil)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s: %.1f rounds\n", model, result.All.Rounds)
	}
	// Output:
	// push: 18.1 rounds
	// pull: 13.5 rounds
	// push-pull: 9.2 rounds
}
