package store

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// disk is the contents of a store's files. log is nil if there is none.
type disk struct{ db, log []byte }

func diskOf(t testing.TB, s *Store) (d disk) {
	t.Helper()
	d.db, _ = os.ReadFile(s.path)
	d.log, _ = os.ReadFile(s.logPath())
	require.NotEmpty(t, d.db)
	return d
}

// numbered is commit n of a sequence. Each adds a key and changes the digest, so that half a commit shows.
func numbered(n int) []Write {
	v := wire.Version(n)
	return []Write{put("main", owner(0), v, entry(fmt.Sprintf("key-%04d", n), strings.Repeat("v", 700), v))}
}

func commitRange(t testing.TB, s *Store, first, last int) {
	t.Helper()
	for n := first; n <= last; n++ {
		require.NoError(t, s.Commit(numbered(n)))
	}
}

// commitsIn returns how many commits s holds, and requires that it holds each of them whole.
func commitsIn(t testing.TB, s *Store) int {
	t.Helper()
	n, err := steps(s)
	require.NoError(t, err)
	want := model{}
	for i := 1; i <= n; i++ {
		want.apply(numbered(i)[0])
	}
	require.Equal(t, want.copies("main"), load(t, s, "main"))
	return n
}

// open returns the number of commits on the disk and the reported damage. It requires that the store then works, and that it issues a
// generation above the 1 of loggedStore.
func (d disk) open(t testing.TB) (int, *CorruptError) {
	t.Helper()
	dir, err := os.MkdirTemp(memoryDir(), "store")
	require.NoError(t, err)
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "state.db")
	require.NoError(t, os.WriteFile(path, d.db, 0o600))
	if d.log != nil {
		require.NoError(t, os.WriteFile(path+logSuffix, d.log, 0o600))
	}
	s, damaged, err := open(path, start, testOptions)
	require.NoError(t, err)
	n := commitsIn(t, s)
	g, err := s.NextGeneration(time.Unix(0, 0), 0)
	require.NoError(t, err)
	require.Greater(t, g, wire.Generation(1))
	commitRange(t, s, n+1, n+2)
	require.NoError(t, s.release())

	s, again, err := open(path, start, testOptions)
	require.NoError(t, err)
	require.Nil(t, again)
	require.Equal(t, n+2, commitsIn(t, s))
	require.NoError(t, s.Close())
	return n, damaged
}

func (d disk) requireIntact(t testing.TB, commits ...int) {
	t.Helper()
	n, damaged := d.open(t)
	require.Nil(t, damaged)
	require.Contains(t, commits, n)
}

// loggedStore has 8 commits in its bbolt file and 3 in its log, where older records follow them.
func loggedStore(t testing.TB) *Store {
	s := newStore(t)
	_, err := s.NextGeneration(time.Unix(0, 0), 0)
	require.NoError(t, err)
	commitRange(t, s, 1, 8)
	require.NoError(t, s.update("test", nothing))
	commitRange(t, s, 9, 11)
	return s
}

// numberedSize is the size of a record of numbered.
const numberedSize = 2 * logBlock

// faultyLog counts what is done to a log, and can fail.
type faultyLog struct {
	logFile
	bytes, syncs int
	syncErr      error
	writes       int // after this many, writes fail; 0 means never
}

func (f *faultyLog) WriteAt(b []byte, at int64) (int, error) {
	if f.writes == -1 {
		return 0, syscall.EIO
	}
	if f.writes == 1 {
		f.writes = -1
	}
	f.bytes += len(b)
	return f.logFile.WriteAt(b, at)
}

func (f *faultyLog) Sync() error {
	f.syncs++
	return f.syncErr
}

// faultyDatabase counts transactions, and can report a failure for them whether or not they are applied.
type faultyDatabase struct {
	database
	updates int
	err     error
	applies bool
	before  func()
}

func (f *faultyDatabase) Update(do func(*bbolt.Tx) error) error {
	if f.updates++; f.before != nil {
		f.before()
	}
	err := f.database.Update(func(tx *bbolt.Tx) error {
		if err := do(tx); err != nil || f.applies {
			return err
		}
		return f.err
	})
	if err == nil {
		return f.err
	}
	return err
}

func instrument(s *Store) (*faultyLog, *faultyDatabase) {
	log, db := &faultyLog{logFile: s.log.file}, &faultyDatabase{database: s.db}
	s.log.file, s.db = log, db
	return log, db
}

func TestASmallCommitCostsOneSyncWhateverElseIsStored(t *testing.T) {
	s := newStore(t)
	large := strings.Repeat("v", 60_000)
	require.NoError(t, s.Commit([]Write{put("main", owner(1), 1, entry("a", large, 1), entry("b", large, 1), entry("c", large, 1))}))
	log, db := instrument(s)
	for v := range wire.Version(30) {
		require.NoError(t, s.Commit([]Write{put("main", owner(1), v+2, entry("tick", "1", v+2))}))
		require.NoError(t, s.CommitNotes([]Note{forgottenNote(owner(2), v)}))
		require.NoError(t, s.SetLocal("record", []byte{byte(v)}))
	}
	require.Equal(t, 90, log.syncs)
	require.Equal(t, 90*logBlock, log.bytes)
	require.Zero(t, db.updates)
}

func TestARecordTornAtAnyOffsetLosesNoEarlierOne(t *testing.T) {
	s := loggedStore(t)
	before, at := diskOf(t, s), int(s.log.offset)
	commitRange(t, s, 12, 12)
	after := diskOf(t, s)
	require.Equal(t, at+numberedSize, int(s.log.offset))
	after.requireIntact(t, 12)
	for cut := at; cut <= at+numberedSize; cut++ {
		torn := slices.Concat(after.log[:cut], before.log[cut:])
		l := &redoLog{id: s.log.id, last: s.log.last - 4}
		require.NoError(t, l.replay(torn), "at %d", cut)
		require.GreaterOrEqual(t, l.last, s.log.last-1, "at %d", cut)
		require.True(t, bytes.HasPrefix(s.log.pending, l.pending), "at %d", cut)
		if cut%64 == 0 {
			disk{before.db, torn}.requireIntact(t, 11, 12)
		}
	}
	// A disk may write the sectors in any order.
	disk{before.db, slices.Concat(before.log[:at+logBlock], after.log[at+logBlock:])}.requireIntact(t, 11)
}

func TestDamageInTheLogIsReported(t *testing.T) {
	d := diskOf(t, loggedStore(t))
	expect := func(log []byte, at int) {
		n, damaged := disk{d.db, log}.open(t)
		require.NotNil(t, damaged, "at %d", at)
		require.ErrorContains(t, damaged, "redo log")
		require.Empty(t, damaged.Quarantine)
		require.Equal(t, 8+max(at-logBlock, 0)/numberedSize, n, "the records before offset %d are applied", at)
	}
	for record := range 2 {
		for _, offset := range []int{0, 3, 4, 7, 8, 15, 16, 17, 500, 800} {
			at := logBlock + record*numberedSize + offset
			log := bytes.Clone(d.log)
			log[at] ^= 0x10
			expect(log, at)
		}
	}
	for at := 0; at <= logBlock+3*numberedSize; at += logBlock / 4 {
		expect(d.log[:at], at)
	}
	expect(make([]byte, len(d.log)), 0)
}

func TestMissingOrMismatchedLogIsReported(t *testing.T) {
	s := loggedStore(t)
	early := diskOf(t, s)
	require.NoError(t, s.update("test", nothing))
	commitRange(t, s, 12, 13)
	late := diskOf(t, s)
	require.NoError(t, s.Close())
	closed := diskOf(t, s)
	s = openAt(t, s.path)
	commitRange(t, s, 14, 16)
	next, other := diskOf(t, s), diskOf(t, loggedStore(t))

	for name, c := range map[string]struct {
		disk    disk
		commits int
		report  string
	}{
		"no log":                         {disk{early.db, nil}, 8, "is missing"},
		"the log of another store":       {disk{early.db, other.log}, 8, "belongs to another"},
		"a later log of the same run":    {disk{early.db, late.log}, 8, "newer than the store"},
		"a closed file and a later log":  {disk{closed.db, next.log}, 13, "belongs to another"},
		"the log of the run before this": {disk{next.db, late.log}, 14, "belongs to another"},
	} {
		n, damaged := c.disk.open(t)
		require.NotNil(t, damaged, name)
		require.ErrorContains(t, damaged, c.report, name)
		require.Equal(t, c.commits, n, name)
	}
}

func TestANewFileTakesNothingFromAnOldLog(t *testing.T) {
	s := loggedStore(t)
	require.NoError(t, s.release())
	require.NoError(t, os.Remove(s.path))
	s, damaged, err := open(s.path, start, testOptions)
	require.NoError(t, err)
	defer s.Close()
	require.ErrorContains(t, damaged, "found without the store")
	require.Zero(t, commitsIn(t, s))
	require.Len(t, quarantines(s.logPath()), 1)
}

// disturbedLog calls disturb before each write.
type disturbedLog struct {
	logFile
	disturb func()
}

func (f disturbedLog) WriteAt(b []byte, at int64) (int, error) {
	f.disturb()
	return f.logFile.WriteAt(b, at)
}

func TestALostLogIsReplaced(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("an open file cannot be deleted")
	}
	for name, lose := range map[string]func(path string) error{
		"deleted":     os.Remove,
		"emptied":     func(path string) error { return os.Truncate(path, 0) },
		"shortened":   func(path string) error { return os.Truncate(path, 2*logBlock) },
		"overwritten": func(path string) error { return os.WriteFile(path, make([]byte, logSize), 0o600) },
		"rotated": func(path string) error {
			return errors.Join(os.Rename(path, path+".1"), os.WriteFile(path, make([]byte, logSize), 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := loggedStore(t)
			disturb := func() { require.NoError(t, lose(s.logPath())) }
			repaired := func() bool {
				repaired, err := s.RepairLog()
				require.NoError(t, err)
				return repaired
			}
			disturb()
			commitRange(t, s, 12, 14)
			diskOf(t, s).requireIntact(t, 14)
			require.True(t, repaired())
			require.False(t, repaired())

			disturb()
			require.True(t, repaired(), "while the store is idle")
			diskOf(t, s).requireIntact(t, 14)

			commitRange(t, s, 15, 16)
			s.log.file = disturbedLog{s.log.file, sync.OnceFunc(disturb)}
			commitRange(t, s, 17, 17)
			commits, _ := diskOf(t, s).open(t)
			require.Equal(t, 17, commits, "during a write")
		})
	}
}

func TestACrashAtAnyStepOfACheckpointLosesNothing(t *testing.T) {
	s := loggedStore(t)
	var disks []disk
	snapshot := func() { disks = append(disks, diskOf(t, s)) }
	_, db := instrument(s)
	db.before = snapshot
	require.NoError(t, s.update("test", nothing))
	require.NoError(t, s.Close())
	snapshot()

	s = openAt(t, s.path) // creates a log, crashes, and recovers
	s.db = &faultyDatabase{database: s.db, before: snapshot}
	for range 2 {
		require.NoError(t, s.SetLocal("record", []byte("1")))
		snapshot()
	}
	require.NoError(t, s.Close())
	snapshot()

	headers := 2 * os.Getpagesize()
	for i, next := range disks[1:] {
		d := disks[i]
		d.requireIntact(t, 11)
		disk{slices.Concat(d.db[:headers], next.db[headers:]), d.log}.requireIntact(t, 11) // the pages are written, the header is not
		if d.log != nil && next.log == nil {
			disk{next.db, d.log}.requireIntact(t, 11) // the log is not removed yet
		}
		if d.log == nil && next.log != nil {
			for _, size := range []int{0, 10, logBlock, 5000} {
				disk{d.db, next.log[:size]}.requireIntact(t, 11) // the log is half created
			}
		}
	}
}

func TestAFullLogStartsAgain(t *testing.T) {
	s := loggedStore(t)
	_, db := instrument(s)
	const size = 4 << 10
	const commits = 11 + logSize/size
	for n := 12; n <= commits; n++ {
		v := wire.Version(n)
		require.NoError(t, s.Commit([]Write{put("main", owner(0), v, entry(fmt.Sprint("large-", n), strings.Repeat("v", size), v))}))
	}
	require.Equal(t, 1, db.updates)
	require.NoError(t, s.release())
	require.Len(t, diskOf(t, s).log, logSize)
	require.Len(t, load(t, openAt(t, s.path), "main")[0].Entries, commits)
}

func TestAnIdleStoreReleasesALargeLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := loggedStore(t)
		_, db := instrument(s)
		checkpointsAfter := func(d time.Duration) int {
			time.Sleep(d)
			repaired, err := s.RepairLog()
			require.NoError(t, err)
			require.False(t, repaired)
			return db.updates
		}
		large := strings.Repeat("v", maxIdleBytes/2)
		require.NoError(t, s.Commit([]Write{put("other", owner(1), 1, entry("a", large, 1), entry("b", large, 1))}))
		require.Zero(t, checkpointsAfter(maxPeriod))
		require.Equal(t, 1, checkpointsAfter(time.Second))
		require.Nil(t, s.log.pending)

		require.NoError(t, s.Commit([]Write{put("other", owner(1), 2, entry("c", "small", 2))}))
		require.Equal(t, 1, checkpointsAfter(2*maxPeriod), "a small log is not worth a checkpoint")
		require.NoError(t, s.release())
		require.Len(t, load(t, openAt(t, s.path), "other")[0].Entries, 3)
	})
}

// The records are so small that the log has space for all of them.
func TestACheckpointAppliesABoundedNumberOfOperations(t *testing.T) {
	s := loggedStore(t)
	_, db := instrument(s)
	db.before = func() {
		pending, err := s.log.pending.operations()
		require.NoError(t, err)
		require.LessOrEqual(t, len(pending), maxOperations)
	}
	for n := range 50 {
		var writes []Write
		for i := range 50 {
			writes = append(writes, put("other", owner(byte(i)), 1, entry(fmt.Sprint(n), "v", 1)))
		}
		require.NoError(t, s.Commit(writes))
	}
	require.Equal(t, 4, db.updates)
	require.Len(t, load(t, s, "other")[0].Entries, 50)
}

func TestDeletionsInTheLogShrinkTheFile(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("an open file cannot be replaced")
	}
	s := newStore(t)
	for _, value := range []string{strings.Repeat("v", 60_000), ""} {
		for n := range 200 {
			require.NoError(t, s.Commit([]Write{put("main", owner(1), 1, entry(fmt.Sprint("key-", n), value, 1))}))
		}
	}
	require.LessOrEqual(t, len(diskOf(t, s).db), 4<<20)
}

func TestFailedLogSyncFallsBackToACheckpoint(t *testing.T) {
	s := loggedStore(t)
	require.NoError(t, s.update("test", nothing))
	log, _ := instrument(s)
	log.syncErr, log.writes = syscall.EIO, 1 // the record stays in the file
	commitRange(t, s, 12, 14)
	diskOf(t, s).requireIntact(t, 14)
	log.syncErr, log.writes = nil, 0
	commitRange(t, s, 15, 16)
	diskOf(t, s).requireIntact(t, 16)
}

func TestACommitThatFailsIsAppliedWholeOrNotAtAll(t *testing.T) {
	for name, c := range map[string]struct {
		recordStays, checkpointStays bool
		afterCrash                   int
	}{
		"nothing reaches the disk":        {afterCrash: 11},
		"the record reaches the disk":     {recordStays: true, afterCrash: 12},
		"the checkpoint reaches the disk": {checkpointStays: true, afterCrash: 12},
	} {
		t.Run(name, func(t *testing.T) {
			s := loggedStore(t)
			log, db := instrument(s)
			log.syncErr, db.err, db.applies = syscall.EIO, syscall.EIO, c.checkpointStays
			if c.recordStays {
				log.writes = 1
			}
			require.ErrorIs(t, s.Commit(numbered(12)), syscall.EIO)
			diskOf(t, s).requireIntact(t, c.afterCrash)
			held := commitsIn(t, s) // a failing disk can be read
			require.GreaterOrEqual(t, held, 11)

			log.syncErr, log.writes, db.err = nil, 0, nil
			require.NoError(t, s.SetLocal("record", []byte("1")))
			diskOf(t, s).requireIntact(t, held)
			commitRange(t, s, 12, 13)
			diskOf(t, s).requireIntact(t, 13)
		})
	}
}

func TestOnlyAnOpenStoreHasTheFormatThatNeedsALog(t *testing.T) {
	s := newStore(t)
	require.NoError(t, s.SetLocal("name", []byte("value")))
	require.EqualValues(t, formatLogged, formatOf(t, diskOf(t, s)))
	require.NoError(t, s.Close())
	require.EqualValues(t, formatVersion, formatOf(t, diskOf(t, s)))
	require.NoFileExists(t, s.logPath())
}

func formatOf(t *testing.T, d disk) uint32 {
	s := &Store{path: filepath.Join(t.TempDir(), "state.db"), options: testOptions}
	require.NoError(t, os.WriteFile(s.path, d.db, 0o600))
	var seen layout
	_, err := s.openFile(&seen, start)
	require.NoError(t, err)
	require.NoError(t, s.release())
	return seen.format
}

func TestLogRejectsWritesThatACheckpointWouldReject(t *testing.T) {
	s := loggedStore(t)
	require.ErrorIs(t, s.SetLocal(strings.Repeat("n", bbolt.MaxKeySize), []byte("1")), wire.ErrTooLarge)
	require.NoError(t, s.update("test", nothing))
}

// FuzzLog overwrites a part of a log. Unless damage is reported, at most the last commit may be missing.
func FuzzLog(f *testing.F) {
	d := diskOf(f, loggedStore(f))
	f.Add(uint16(logBlock+4), []byte{0xff, 0xff, 0xff, 0xff})
	f.Add(uint16(logBlock+2*numberedSize+20), []byte{1})
	f.Fuzz(func(t *testing.T, at uint16, patch []byte) {
		log := bytes.Clone(d.log)
		block := log[int(at)%(8*numberedSize):]
		copy(block[:logBlock-int(at)%logBlock], patch)
		if n, damaged := (disk{d.db, log}).open(t); damaged == nil {
			require.GreaterOrEqual(t, n, 10)
		}
	})
}

func TestStoresWithTheSameChangesMakeTheirCheckpointsAtDifferentTimes(t *testing.T) {
	const stores = 8
	firsts := map[int]bool{}
	for range stores {
		s := loggedStore(t)
		s.log.stagger = true
		require.NoError(t, s.update("test", nothing))
		_, db := instrument(s)
		var at []int
		for n := 0; len(at) < 2; n++ {
			require.NoError(t, s.SetLocal("counter", []byte(fmt.Sprint(n))))
			if db.updates > len(at) {
				at = append(at, n)
			}
		}
		require.Greater(t, at[1]-at[0], maxOperations-2, "only the first period is shorter")
		firsts[at[0]] = true
	}
	require.Greater(t, len(firsts), stores/4)
}
