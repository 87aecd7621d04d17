package testnet

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
)

func TestExitedProcessIsNotAliveEvenBeforeItIsReaped(t *testing.T) {
	home := t.TempDir()
	pid, err := createPIDFile(home)
	require.NoError(t, err)
	cmd := helperCommand(t, "stubborn")
	cmd.Stdin = pid
	require.NoError(t, cmd.Start())
	defer cmd.Wait()
	defer cmd.Process.Kill()
	fmt.Fprintln(pid, cmd.Process.Pid)
	require.NoError(t, pid.Close())

	p, err := findProcess(home)
	require.NoError(t, err)
	require.Equal(t, cmd.Process.Pid, p.pid)
	require.NoError(t, kill(p))
	_, err = findProcess(home)
	require.ErrorIs(t, err, os.ErrProcessDone)
}

func TestStopEndsProcessesEvenIfTheyIgnoreSIGTERM(t *testing.T) {
	polite, stubborn := startHelper(t, "wait"), startHelper(t, "stubborn")
	gone := startHelper(t, "wait")
	require.NoError(t, kill(gone))

	n, err := stop(t.Context(), 100*time.Millisecond, []process{polite, stubborn, gone})
	require.NoError(t, err)
	require.Equal(t, 2, n)
	require.False(t, polite.alive())
	require.False(t, stubborn.alive())
}

func TestStopKillsAtOnceWhenTheContextEnds(t *testing.T) {
	stubborn := startHelper(t, "stubborn")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	n, err := stop(ctx, time.Hour, []process{stubborn})
	require.NoError(t, err)
	require.Equal(t, 1, n)
	require.False(t, stubborn.alive())
}

func TestReusedPIDIsNotSignalled(t *testing.T) {
	foreign := startHelper(t, "wait")
	for name, c := range map[string]struct{ file, format string }{
		"in the pid file":                {pidFile, "%d\n"},
		"in the pid file of release 0.6": {pidFile, "%d 1234 00000000-0000-0000-0000-000000000000\n"},
		"in the data directory's lock":   {dataDirLock, `{"pid":%d,"api":"off"}`},
	} {
		t.Run(name, func(t *testing.T) {
			stale := process{pid: foreign.pid, home: t.TempDir()}
			require.NoError(t, writeFile(filepath.Join(stale.home, c.file), fmt.Appendf(nil, c.format, foreign.pid)))
			_, err := findProcess(stale.home)
			require.ErrorIs(t, err, os.ErrProcessDone)

			require.NoError(t, kill(stale))
			n, err := stop(t.Context(), time.Second, []process{stale})
			require.NoError(t, err)
			require.Zero(t, n)
			require.True(t, foreign.alive())
		})
	}
}

func TestLockedPIDFileWithoutAValidPID(t *testing.T) {
	for name, text := range map[string]string{"empty": "", "no number": "x\n", "pid 0": "0\n", "process group": "-1\n"} {
		t.Run(name, func(t *testing.T) {
			home := t.TempDir()
			pid, err := createPIDFile(home)
			require.NoError(t, err)
			defer pid.Close()
			fmt.Fprint(pid, text)
			synctest.Test(t, func(t *testing.T) {
				_, err := findProcess(home)
				require.ErrorContains(t, err, "names no process")
			})

			release, err := node.LockDir(home, node.LockInfo{PID: 17, API: "off"})
			require.NoError(t, err)
			defer release()
			p, err := findProcess(home)
			require.NoError(t, err)
			require.Equal(t, 17, p.pid, "the node's own lock names it")
		})
	}
}

func TestCommandThatLocksAHomeIsNotANode(t *testing.T) {
	home := t.TempDir()
	release, err := node.LockDir(home, node.LockInfo{PID: os.Getpid()})
	require.NoError(t, err)
	defer release()
	_, err = findProcess(home)
	require.ErrorIs(t, err, os.ErrProcessDone)
}
