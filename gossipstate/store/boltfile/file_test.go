package boltfile

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
)

var bucket = []byte("records")

func openAt(t testing.TB, path string) *File {
	t.Helper()
	f, err := Open(path, Options{NoSync: true, Init: func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucket(bucket)
		return err
	}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, f.Close()) })
	return f
}

func newFile(t testing.TB) *File { return openAt(t, filepath.Join(t.TempDir(), "test.db")) }

// fill sets the records from first to before end to values of size bytes, or deletes them if size is 0.
func fill(t testing.TB, f *File, first, end, size int) {
	t.Helper()
	require.NoError(t, f.Update(func(tx *bbolt.Tx) error {
		for i := first; i < end; i++ {
			if key := fmt.Appendf(nil, "%05d", i); size == 0 {
				require.NoError(t, tx.Bucket(bucket).Delete(key))
			} else {
				require.NoError(t, tx.Bucket(bucket).Put(key, bytes.Repeat([]byte("x"), size)))
			}
		}
		return nil
	}))
}

func count(f *File) (n int, err error) {
	err = f.View(func(tx *bbolt.Tx) error {
		n = tx.Bucket(bucket).Stats().KeyN
		return nil
	})
	return n, err
}

func requireCount(t *testing.T, f *File, want int) {
	t.Helper()
	n, err := count(f)
	require.NoError(t, err)
	require.Equal(t, want, n)
}

func sizeOf(t *testing.T, path string) int64 {
	t.Helper()
	info, err := os.Stat(path)
	require.NoError(t, err)
	return info.Size()
}

func needsShrinking(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("an open file cannot be replaced")
	}
}

func TestAMostlyEmptyFileShrinksWhileItIsRead(t *testing.T) {
	needsShrinking(t)
	f := newFile(t)
	fill(t, f, 0, 800, 10_000)
	fill(t, f, 0, 800, 10_000)
	require.Greater(t, sizeOf(t, f.path), int64(16_000_000), "a half empty file is not copied")

	var reader sync.WaitGroup
	reader.Go(func() {
		for n, err := 0, error(nil); n != 11; n, err = count(f) {
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	fill(t, f, 10, 800, 0)
	fill(t, f, 10, 11, 1)
	reader.Wait()
	require.LessOrEqual(t, sizeOf(t, f.path), int64(1<<20))

	_, err := Open(f.path, Options{LockWait: time.Millisecond})
	require.ErrorIs(t, err, ErrInUse, "the copy is locked")
	require.NoError(t, f.Close())
	requireCount(t, openAt(t, f.path), 11)
}

func TestAFileShrinksWhenItsValuesHaveBecomeSmall(t *testing.T) {
	needsShrinking(t)
	f := newFile(t)
	fill(t, f, 0, 6000, 1500)
	for i := 0; i < 6000; i += 100 {
		fill(t, f, i, i+100, 10)
	}
	require.LessOrEqual(t, sizeOf(t, f.path), int64(4<<20))
	requireCount(t, f, 6000)
}

func TestAFailedOrInterruptedShrinkLosesNothing(t *testing.T) {
	needsShrinking(t)
	f := newFile(t)
	temp := f.path + tempSuffix
	fill(t, f, 0, 800, 10_000)
	require.NoError(t, os.MkdirAll(filepath.Join(temp, "obstacle"), 0o700))
	fill(t, f, 10, 800, 0)
	fill(t, f, 10, 11, 1)
	require.Greater(t, sizeOf(t, f.path), int64(8_000_000))
	require.NoError(t, f.Close())

	image, err := os.ReadFile(f.path)
	require.NoError(t, err)
	require.NoError(t, os.RemoveAll(temp))
	require.NoError(t, os.WriteFile(temp, image[:20_000], 0o600)) // half a copy, as a crash leaves it
	link := f.path + ".link"
	require.NoError(t, os.Symlink(f.path, link))
	requireCount(t, openAt(t, link), 11)
	require.LessOrEqual(t, sizeOf(t, f.path), int64(1<<20), "the target of the link has shrunk")
	require.NoFileExists(t, temp)
}

func TestAShrunkFileSurvivesTheLossOfEitherHeader(t *testing.T) {
	needsShrinking(t)
	for page := range 2 {
		f := newFile(t)
		fill(t, f, 0, 800, 10_000)
		fill(t, f, 150, 800, 0)
		require.NoError(t, f.Close())
		image, err := os.ReadFile(f.path)
		require.NoError(t, err)
		require.Less(t, len(image), 8_000_000)
		image[page*os.Getpagesize()+pageHeader]++
		require.NoError(t, os.WriteFile(f.path, image, 0o600))

		f = openAt(t, f.path)
		require.ErrorIs(t, f.LostHeader(), ErrDamaged)
		requireCount(t, f, 150)
	}
}

func TestALockTakenAfterTheCheckIsReported(t *testing.T) {
	late := &File{path: newFile(t).path, options: Options{LockWait: time.Millisecond}}
	require.ErrorIs(t, late.connect(), ErrInUse)
}

func TestFullDiskOrQuotaIsRecognizedInBboltsErrors(t *testing.T) {
	for _, err := range []error{
		fmt.Errorf("file resize error: %s", syscall.ENOSPC), fmt.Errorf("file resize error: %s", syscall.EDQUOT), syscall.EDQUOT,
	} {
		require.NotErrorIs(t, err, syscall.ENOSPC)
		require.ErrorIs(t, translate(err), syscall.ENOSPC)
	}
}

// Windows locks a file beside the database.
func TestALockBesideTheFileLastsUntilClose(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db")
	require.NoError(t, os.WriteFile(path, bytes.Repeat([]byte("x"), 1<<16), 0o600))
	o := Options{NoSync: true, LockWait: time.Millisecond}
	_, err := open(path, o, true)
	require.ErrorIs(t, err, ErrDamaged)

	o.SetAside = func(error) error { return os.Rename(path, path+".damaged") }
	f, err := open(path, o, true)
	require.NoError(t, err, "the refusal has released the lock")
	require.FileExists(t, path+".damaged")

	o.Accept = func() error { return errors.New("a file in use was inspected") }
	_, err = open(path, o, true)
	require.ErrorIs(t, err, ErrInUse)

	require.NoError(t, f.Close())
	f, err = open(path, Options{NoSync: true}, true)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

// bbolt uses the system's page size, which is 16 KiB on Apple's processors.
func TestAFileWithLargePagesPassesTheCheck(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db")
	db, err := bbolt.Open(path, fileMode, &bbolt.Options{PageSize: 16 << 10, NoSync: true})
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucket(bucket)
		return err
	}))
	require.NoError(t, db.Close())

	f := openAt(t, path)
	fill(t, f, 0, 200, 100)
	fill(t, f, 200, 210, 40_000)
	require.NoError(t, f.Close())
	requireCount(t, openAt(t, path), 210)
}

func TestOpenLeavesAStagedCopyBesideTheFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	require.NoError(t, os.WriteFile(path+".new", []byte("a user's copy"), 0o600))
	f, err := Open(path, Options{})
	require.NoError(t, err)
	require.NoError(t, f.Close())
	require.FileExists(t, path+".new")
}
