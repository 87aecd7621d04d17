package vivaldi_test

import (
	"fmt"
	"log"
	"math/rand/v2"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/vivaldi"
)

// Three nodes measure each other. Their coordinates alone then give the round trip of any pair.
func ExampleEstimator() {
	links := []struct {
		a, b string
		rtt  time.Duration
	}{
		{"paris", "london", 10 * time.Millisecond},
		{"london", "boston", 70 * time.Millisecond},
		{"boston", "paris", 80 * time.Millisecond},
	}
	nodes := map[string]*vivaldi.Estimator{"paris": {}, "london": {}, "boston": {}}
	rng := rand.New(rand.NewPCG(1, 2))
	probe := func(from, to string, rtt time.Duration) {
		if err := nodes[from].Observe(to, nodes[to].Coordinate(), rtt, rng); err != nil {
			log.Fatal(err)
		}
	}
	for range 30 {
		for _, l := range links {
			probe(l.a, l.b, l.rtt)
			probe(l.b, l.a, l.rtt)
		}
	}
	estimate := nodes["paris"].Coordinate().RTT(nodes["boston"].Coordinate())
	fmt.Println(estimate.Round(10 * time.Millisecond))
	// Output: 80ms
}
