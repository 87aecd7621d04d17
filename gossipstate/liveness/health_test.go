package liveness

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestANodeThatIsLateAgainAndAgainIsSlowToAccuse(t *testing.T) {
	for pauses, beats := range []time.Duration{3, 3, 6, 9, 9} { // that a neighbour may miss
		t.Run(fmt.Sprint(pauses, " pauses"), func(t *testing.T) {
			w, a := newWorld(t), newActor('a', 1)
			w.neighbours(a)
			for range pauses {
				w.now = w.now.Add(2 * time.Second)
				w.table.Tick(w.now)
			}
			w.story()
			w.run((beats - 1) * interval)
			require.Zero(t, w.table.Counters().Probes, "it does not even ask")
			require.Empty(t, w.story())
			w.run(3 * interval)
			require.Equal(t, []string{"a alive->suspect"}, w.story())
		})
	}
}
