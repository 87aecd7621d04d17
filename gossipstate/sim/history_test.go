package sim

// This file runs generated and stored histories.

import (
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
	historyCount  = flag.Int("histories", 100, "number of seeds that TestHistories runs")
	historyFirst  = flag.Uint64("history", 1, "first seed of TestHistories")
	historyHeavy  = flag.Bool("history-heavy", false, "skip the seeds without heavy load and a small memory budget")
	historyLines  = flag.Int("history-lines", 40, "lines of the key's log that a failure prints")
	historyShrink = flag.Int("history-shrink", 300, "most runs to spend on shrinking one history")
	historySave   = flag.String("history-save", "", "directory in which TestHistories stores each failure, shrunk")
	historyReseed = flag.Int("history-reseed", 0, "simulator seeds to try on a known failure that passes; rewrites its file")
	historyUpdate = flag.Bool("history-update", false, "shrink the known failures, and rewrite their files")
)

const (
	passingHistories = "testdata/histories/passing"
	failingHistories = "testdata/histories/failing"
)

// knownFailingSeeds lists the default seeds that meet a fault of failingHistories. They must fail in just that way.
var knownFailingSeeds = map[uint64]violationKind{51: settledDisagree, 59: staysFull, 94: staysFull}

func TestHistories(t *testing.T) {
	count := *historyCount
	if testing.Short() {
		count = 10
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
			result := runSeed(seed, nil)
			mu.Lock()
			excuses.add(result.excuses)
			mu.Unlock()
			if result.history.fails == knownFailingSeeds[seed] {
				return
			}
			require.NotNil(t, result.violation, "the seed passes: remove it from knownFailingSeeds")
			t.Errorf("replay: go test ./gossipstate/sim -run 'TestHistories$' -history %d -histories 1", seed)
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
	count := forStoredHistories(t, passingHistories, func(t *testing.T, _ string, h keyHistory) {
		require.Empty(t, h.fails, "a history that passes has no line \"fails:\"")
		if result := replayHistory(h, nil); result.violation != nil {
			t.Error(result.report())
		}
	})
	require.NotZero(t, count)
}

func TestKnownFailuresStillFail(t *testing.T) {
	forStoredHistories(t, failingHistories, func(t *testing.T, path string, h keyHistory) {
		require.NotEmpty(t, h.fails, "a known failure needs a line \"fails:\"")
		result := reproduceFailure(h, *historyReseed, replayPlain)
		if result.violation == nil {
			t.Fatalf("%s passes. If only the timing has changed, -history-reseed 1000 finds a seed under which it fails. "+
				"If the fault is fixed, move the file to %s and remove its line \"fails:\".", path, passingHistories)
		}
		require.Equal(t, h.fails, result.history.fails, result.report())
		if *historyUpdate {
			result = shrinkFailure(result)
			saveHistory(t, path, result.history)
		} else if result.history.seed != h.seed {
			h.seed = result.history.seed
			saveHistory(t, path, h)
		}
		t.Log(result.report())
	})
}

func replayPlain(h keyHistory) historyResult { return replayHistory(h, nil) }

func shrinkFailure(r historyResult) historyResult {
	return shrinkHistory(r, *historyShrink, replayPlain)
}

// reproduceFailure runs h under its own seed, and then under the seeds from 1 to seeds, until it fails as recorded.
// If it never does, the result is that of its own seed.
func reproduceFailure(h keyHistory, seeds int, run func(keyHistory) historyResult) historyResult {
	own := run(h)
	if own.history.fails == h.fails {
		return own
	}
	for i := range seeds {
		h.seed = uint64(i + 1)
		if result := run(h); result.history.fails == h.fails {
			return result
		}
	}
	return own
}

// forStoredHistories runs a subtest for each history in dir, and returns their number.
func forStoredHistories(t *testing.T, dir string, test func(t *testing.T, path string, h keyHistory)) int {
	paths, err := filepath.Glob(filepath.Join(dir, "*.txt"))
	require.NoError(t, err)
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".txt"), func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(path)
			require.NoError(t, err)
			test(t, path, mustParseHistory(t, string(text)))
		})
	}
	return len(paths)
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
