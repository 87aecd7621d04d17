package sim

// This file runs generated and stored histories.

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	historyCount  = flag.Int("histories", 0, "number of seeds; by default 100 for TestHistories, and 40 for TestDenseSeeds")
	historyFirst  = flag.Uint64("history", 1, "first seed of TestHistories")
	historyHeavy  = flag.Bool("history-heavy", false, "skip the seeds without heavy load and a small memory budget")
	historyLines  = flag.Int("history-lines", 40, "lines of the key's log that a failure prints")
	historyShrink = flag.Int("history-shrink", 300, "most runs to spend on shrinking one history")
	historySave   = flag.String("history-save", "", "directory in which TestHistories stores each failure, shrunk")
)

func TestHistories(t *testing.T) {
	runHistories(t, cmp.Or(*historyCount, 100), func(seed uint64) historyResult { return runSeed(seed, nil) })
}

func TestDenseSeeds(t *testing.T) { runHistories(t, cmp.Or(*historyCount, 40), runDenseSeed) }

func runHistories(t *testing.T, count int, run func(seed uint64) historyResult) {
	test := t.Name()
	if testing.Short() {
		count = max(1, count/30)
	}
	gcPercent := debug.SetGCPercent(800) // the heap is small, so collections would take a quarter of the time
	t.Cleanup(func() { debug.SetGCPercent(gcPercent) })
	var failures atomic.Int64
	var mu sync.Mutex // guards excuses
	excuses := excuseCounts{}
	t.Cleanup(func() { fmt.Println(excuses) })
	for seed := *historyFirst; seed < *historyFirst+uint64(count); seed++ {
		if *historyHeavy && !familiesOf(seed).has(heavyLoad) {
			continue
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			result := run(seed)
			mu.Lock()
			excuses.add(result.excuses)
			mu.Unlock()
			if result.violation == nil {
				return
			}
			t.Errorf("replay: go test ./gossipstate/sim -run '%s$' -history %d -histories 1", test, seed)
			if *historySave != "" {
				result = shrinkFailure(result)
				saveHistory(t, filepath.Join(*historySave, fmt.Sprintf("seed-%d.txt", seed)), result.history)
			} else if failures.Add(1) == 1 { // one fault can fail every seed, and shrinking is slow
				result = shrinkFailure(result)
			}
			t.Log(result.report())
		})
	}
}

func TestStoredHistoriesPass(t *testing.T) {
	paths, err := filepath.Glob("testdata/histories/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	if testing.Short() {
		paths = paths[:len(paths)/10]
	}
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".txt"), func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(path)
			require.NoError(t, err)
			history := mustParseHistory(t, string(text))
			result := replayPlain(history)
			if result.violation != nil {
				t.Fatal(result.report())
			}
			require.Equal(t, history.exceptions, result.history.exceptions)
		})
	}
}

func replayPlain(h keyHistory) historyResult { return replayHistory(h, nil) }

func shrinkFailure(r historyResult) historyResult {
	return shrinkHistory(r, *historyShrink, replayPlain)
}

func mustParseHistory(t *testing.T, text string) keyHistory {
	t.Helper()
	h, err := parseHistory(text)
	require.NoError(t, err)
	return h
}

func saveHistory(t *testing.T, path string, h keyHistory) {
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(t, os.WriteFile(path, []byte(h.String()), 0o644))
	t.Log("wrote", path)
}

// skipIfShort leaves a simulation that takes seconds to the gate.
func skipIfShort(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
}
