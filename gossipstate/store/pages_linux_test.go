package store

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// mappedKiB is how much of a file this process has in memory.
func mappedKiB(t *testing.T, path string) (kib int) {
	t.Helper()
	maps, err := os.ReadFile("/proc/self/smaps")
	require.NoError(t, err)
	of := false
	for line := range bytes.Lines(maps) {
		if f := bytes.Fields(line); !bytes.HasSuffix(f[0], []byte(":")) {
			of = bytes.HasSuffix(line, []byte(path+"\n"))
		} else if of && string(f[0]) == "Rss:" {
			var n int
			_, err := fmt.Sscan(string(f[1]), &n)
			require.NoError(t, err)
			kib += n
		}
	}
	return kib
}

func TestCommitReleasesMappedPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "state.db")
		s := openAt(t, path)
		for n := range 8 {
			var all []Write
			for i := range 16 {
				all = append(all, put("main", owner(byte(16*n+i)), 1, entry("k", strings.Repeat("x", 60_000), 1)))
			}
			require.NoError(t, s.Commit(all))
		}
		time.Sleep(2 * releaseDelay)
		require.NoError(t, s.Load("main", func(Copy) error { return nil }))
		require.Greater(t, mappedKiB(t, path), 7_000, "all of it was read")
		require.NoError(t, s.Commit([]Write{put("main", owner(1), 2, entry("k", "v", 2))}))
		time.Sleep(2 * releaseDelay)
		require.Less(t, mappedKiB(t, path), 1_000)
	})
}
