package boltfile

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
)

// mappedKiB returns how much of a mapped file is resident in this process, in KiB.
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

func TestMappedPagesAreReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFile(t)
		fill(t, f, 0, 128, 60_000)
		time.Sleep(2 * releaseDelay)
		for _, transaction := range []func(func(*bbolt.Tx) error) error{f.View, f.Update} {
			require.NoError(t, transaction(func(tx *bbolt.Tx) error {
				return tx.Bucket(bucket).ForEach(func(_, v []byte) error {
					require.NotContains(t, string(v), "y")
					return nil
				})
			}))
			require.Greater(t, mappedKiB(t, f.path), 7_000, "all of it was read")
			time.Sleep(2 * releaseDelay)
			require.Less(t, mappedKiB(t, f.path), 1_000)
		}
	})
}

// A write beside a read transaction needs new pages, which a full disk does not have.
func TestPagesAreReleasedOnlyBetweenWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFile(t)
		fill(t, f, 0, 128, 60_000)
		requireCount(t, f, 128)
		reads := f.db.Stats().TxN
		require.NoError(t, f.Update(func(*bbolt.Tx) error {
			time.Sleep(2 * releaseDelay)
			require.Equal(t, reads, f.db.Stats().TxN, "a read transaction has begun during the write")
			return nil
		}))
		require.Positive(t, mappedKiB(t, f.path))
		time.Sleep(2 * releaseDelay)
		require.Zero(t, mappedKiB(t, f.path), "the release follows the write")
	})
}
