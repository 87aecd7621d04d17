package sim

// This file generates variants of the stored histories. Each of those is a short sequence of faults that has broken a rule
// before, so its variants show whether the fix covers the whole kind of failure.

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestVariantsOfStoredHistories(t *testing.T) {
	if *historyCount == 0 {
		t.Skip("needs -histories; what a seed means changes with the stored histories")
	}
	paths, err := filepath.Glob("testdata/histories/*.txt")
	require.NoError(t, err)
	var small []keyHistory
	for _, path := range paths {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		if h := mustParseHistory(t, string(text)); h.memory == 0 && h.nodes < 10 && !h.feed {
			small = append(small, h)
		}
	}
	runHistories(t, *historyCount, func(seed uint64) historyResult { return runVariant(small[seed%uint64(len(small))], seed) })
}

// runVariant runs h with other timing, a few operations more or less, and writes to many other keys.
func runVariant(h keyHistory, seed uint64) historyResult {
	rng := rand.New(rand.NewPCG(seed, 0))
	if h.seed = seed; h.quota > 0 {
		h.quota += 3 * denseKeys
	}
	h.strict = false // the added operations need not be ordinary
	g := generator{startRun(h.historySetup, nil), rng, 0}
	for _, o := range h.operations {
		if o.name == "wait" && o.duration < day && rng.IntN(4) == 0 {
			o.duration = time.Millisecond + time.Duration(2*rng.Float64()*float64(o.duration))
		}
		if rng.IntN(len(h.operations)) > 0 {
			g.do(o)
		}
		if rng.IntN(len(h.operations)) < 4 {
			g.do(g.drawOperation())
		}
		g.do(g.drawDenseWrite())
	}
	g.do(operation{name: "settle"})
	return g.result()
}
