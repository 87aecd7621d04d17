package store

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

// TestAFullDisk runs itself again in a new user and mount namespace, where it may mount a small file system.
func TestAFullDisk(t *testing.T) {
	if dir := os.Getenv(fullDiskEnv); dir != "" {
		require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"))
		onAFullDisk(t, dir)
		require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=24m"))
		shrinkOnAFullDisk(t, dir)
		for format, suffix := range map[byte]string{formatLogged: logSuffix, formatOldLog: oldLogSuffix} {
			require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=2m"))
			crashOnAFullDisk(t, dir, format, suffix)
		}
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestAFullDisk$", "-test.v")
	cmd.Env = append(os.Environ(), fullDiskEnv+"="+t.TempDir())
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		need.Missing(t, "no namespace to mount a small file system in: %v", err)
	}
	require.NoError(t, cmd.Wait(), "%s", &out)
	require.Contains(t, out.String(), "--- PASS: TestAFullDisk")
}

func onAFullDisk(t *testing.T, dir string) {
	path, ballast := filepath.Join(dir, "state.db"), filepath.Join(dir, "ballast")
	require.NoError(t, os.WriteFile(ballast, make([]byte, 300<<10), 0o600))
	s, damaged, err := Open(path, start)
	require.NoError(t, err)
	require.Nil(t, damaged)

	var before []Copy
	for v := wire.Version(1); err == nil; v++ {
		before = load(t, s, "main")
		err = s.Commit([]Write{put("main", owner(byte(v)), v, entry("a", strings.Repeat("v", 50_000), v))})
	}
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.NotEmpty(t, before)
	require.Equal(t, before, load(t, s, "main"), "a commit that failed changes nothing")
	require.NoError(t, s.Close())

	s, damaged, err = Open(path, start)
	require.NoError(t, err)
	require.Nil(t, damaged)
	require.Equal(t, before, load(t, s, "main"))
	large := strings.Repeat("v", 60_000) // write two, because one may fit into the space that the failed commit had allocated
	require.ErrorIs(t, s.Commit([]Write{put("main", owner(99), 2, entry("a", large, 1), entry("b", large, 2))}), syscall.ENOSPC)

	require.NoError(t, os.Remove(ballast))
	require.NoError(t, s.Commit([]Write{put("main", owner(99), 1, entry("a", "1", 1))}), "it goes on once there is space")
	require.Len(t, load(t, s, "main"), len(before)+1)
	require.NoError(t, s.Close())
	_, damaged, err = Open(path, start)
	require.NoError(t, err)
	require.Nil(t, damaged)

	fill(t, ballast)
	other := filepath.Join(dir, "other.db")
	_, damaged, err = Open(other, start)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.Nil(t, damaged)
	require.NoError(t, os.Remove(ballast))
	_, damaged, err = Open(other, start)
	require.NoError(t, err)
	require.Nil(t, damaged, "half a new store is no damaged store")

	odd := filepath.Join(dir, "odd.db")
	require.NoError(t, os.WriteFile(odd, make([]byte, 16<<10), 0o600))
	fill(t, ballast)
	_, _, err = Open(odd, start)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.ErrorAs(t, err, &damaged, "the next start finds an empty file and nothing wrong with it")
	require.FileExists(t, damaged.Quarantine)
}

// crashOnAFullDisk restarts a store whose log, of this release or of 0.4, cannot be applied.
func crashOnAFullDisk(t *testing.T, dir string, format byte, suffix string) {
	path, ballast := filepath.Join(dir, "state.db"), filepath.Join(dir, "ballast")
	s := openAt(t, path)
	last, err := s.NextGeneration(start, 0)
	require.NoError(t, err)
	commitRange(t, s, 1, 200)
	require.NoError(t, s.db.Update(func(tx *bbolt.Tx) error {
		return tx.Bucket(metaBucket).Put(formatKey, seal(metaBucket, formatKey, []byte{0, 0, 0, format}))
	}))
	require.NoError(t, os.Rename(s.logPath(), path+suffix))
	fill(t, ballast)
	for range 5 {
		require.NoError(t, s.release())
		s = openAt(t, path)
		generation, err := s.NextGeneration(start, 0)
		require.NoError(t, err)
		require.Greater(t, generation, last)
		last = generation
		require.ErrorIs(t, s.Commit(numbered(201)), syscall.ENOSPC)
		require.Equal(t, 200, commitsIn(t, s))
		require.EqualValues(t, format, formatOf(t, diskOf(t, s)))
	}
	require.NoError(t, os.Remove(ballast))
	commitRange(t, s, 201, 203)
	diskOf(t, s).requireIntact(t, 203)
	require.NoFileExists(t, path+oldLogSuffix)
}

// shrinkOnAFullDisk deletes most of a store while the disk has no room for a copy of the rest.
func shrinkOnAFullDisk(t *testing.T, dir string) {
	path, ballast := filepath.Join(dir, "state.db"), filepath.Join(dir, "ballast")
	size := func() int64 {
		info, err := os.Stat(path)
		require.NoError(t, err)
		return info.Size()
	}
	s := openAt(t, path)
	var drops []Write
	for n := range byte(150) {
		require.NoError(t, s.Commit([]Write{put("main", owner(n), 1, entry("a", strings.Repeat("v", 60_000), 1))}))
		drops = append(drops, Write{Topic: "main", Owner: owner(n), Drop: true})
	}
	kept := load(t, s, "main")[:20]
	fill(t, ballast)
	info, err := os.Stat(ballast)
	require.NoError(t, err)
	require.NoError(t, os.Truncate(ballast, info.Size()-500<<10))
	require.NoError(t, s.Commit(drops[20:]))
	require.NoError(t, s.Close())
	require.Greater(t, size(), int64(9_000_000))

	require.NoError(t, os.Remove(ballast))
	require.Equal(t, kept, load(t, openAt(t, path), "main"))
	require.LessOrEqual(t, size(), int64(2<<20))
}

// fill writes a file that takes all remaining disk space.
func fill(t *testing.T, path string) {
	f, err := os.Create(path)
	require.NoError(t, err)
	defer f.Close()
	for err == nil {
		_, err = f.Write(make([]byte, 4096))
	}
	require.ErrorIs(t, err, syscall.ENOSPC)
}
