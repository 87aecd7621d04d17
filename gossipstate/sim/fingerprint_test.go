package sim

import (
	"fmt"
	"testing"
	"time"
)

func TestBeatsRevealAMissedChangeBeforeThePeriodicSync(t *testing.T) {
	cfg := small(1, 3)
	cfg.AntiEntropy = 5 * time.Minute
	w := settledNetwork(t, true, cfg)
	for i := range w.nodes {
		w.set(i, fmt.Sprint("key/", i), "value")
		w.within(10*time.Second, w.Converged, "all have the write")
		w.run(10 * time.Second)
	}
}
