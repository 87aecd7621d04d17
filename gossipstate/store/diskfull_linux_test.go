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

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// TestAFullDisk runs itself again where it may mount a small file system: in a user and mount namespace of its own.
func TestAFullDisk(t *testing.T) {
	if dir := os.Getenv(fullDiskEnv); dir != "" {
		require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"))
		onAFullDisk(t, dir)
		require.NoError(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=24m"))
		shrinkOnAFullDisk(t, dir)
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
		t.Skipf("no namespace to mount a small file system in: %v", err)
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
	large := strings.Repeat("v", 60_000) // two of them: one may fit into what the commit that failed had taken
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

// fill takes all space that is left.
func fill(t *testing.T, path string) {
	f, err := os.Create(path)
	require.NoError(t, err)
	defer f.Close()
	for err == nil {
		_, err = f.Write(make([]byte, 4096))
	}
	require.ErrorIs(t, err, syscall.ENOSPC)
}
