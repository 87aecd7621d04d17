package testnet

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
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
	require.NoError(t, writePID(pid, cmd.Process.Pid))
	require.NoError(t, pid.Close())

	p, err := findProcess(home)
	require.NoError(t, err)
	require.Equal(t, cmd.Process.Pid, p.PID)
	require.NoError(t, kill(p))
	_, err = findProcess(home)
	require.ErrorIs(t, err, os.ErrProcessDone)
}

func TestStopEndsProcessesEvenIfTheyIgnoreSIGTERM(t *testing.T) {
	polite, stubborn := startHelper(t, "wait"), startHelper(t, "stubborn")
	gone := startHelper(t, "wait")
	require.NoError(t, kill(gone))

	n, err := stop(t.Context(), 100*time.Millisecond, []Process{polite, stubborn, gone})
	require.NoError(t, err)
	require.Equal(t, 2, n)
	require.False(t, polite.Alive())
	require.False(t, stubborn.Alive())
}

func TestStopKillsAtOnceWhenTheContextEnds(t *testing.T) {
	stubborn := startHelper(t, "stubborn")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	n, err := stop(ctx, time.Hour, []Process{stubborn})
	require.NoError(t, err)
	require.Equal(t, 1, n)
	require.False(t, stubborn.Alive())
}

func TestReusedPIDIsNotSignalled(t *testing.T) {
	foreign := startHelper(t, "wait")
	for name, c := range map[string]struct{ file, format string }{
		"in the pid file":              {pidFile, "%d\n" + pidSpace() + "\n"},
		"in the data directory's lock": {dataDirLock, `{"pid":%d,"api":"off"}`},
	} {
		t.Run(name, func(t *testing.T) {
			stale := Process{PID: foreign.PID, home: t.TempDir(), local: true}
			require.NoError(t, writeFile(filepath.Join(stale.home, c.file), fmt.Appendf(nil, c.format, foreign.PID)))
			_, err := findProcess(stale.home)
			require.ErrorIs(t, err, os.ErrProcessDone)

			require.NoError(t, kill(stale))
			n, err := stop(t.Context(), time.Second, []Process{stale})
			require.NoError(t, err)
			require.Zero(t, n)
			require.True(t, foreign.Alive())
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
		})
	}
}

// The lock is held, as by a node in another container, and the pid is that of another program here.
func TestPIDFromElsewhereIsNotSignalled(t *testing.T) {
	foreign := startHelper(t, "wait")
	home := t.TempDir()
	pid, err := createPIDFile(home)
	require.NoError(t, err)
	defer pid.Close()
	fmt.Fprintf(pid, "%d\nelsewhere\n", foreign.PID)
	p, err := findProcess(home)
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		_, stopErr := stop(t.Context(), time.Second, []Process{p})
		for _, err := range []error{stopErr, kill(p), p.setPaused(true)} {
			requireCode(t, err, node.CodeTestnetRuns, node.ExitConflict)
		}
	})
	require.True(t, foreign.Alive())
}

func TestLookingForANodeDoesNotKeepOneFromStarting(t *testing.T) {
	home := t.TempDir()
	crashed := fmt.Appendf(nil, `{"pid":%d,"api":"off"}`, os.Getppid())
	ctx, cancel := context.WithCancel(t.Context())
	var looking sync.WaitGroup
	defer looking.Wait()
	defer cancel()
	looking.Go(func() {
		for ctx.Err() == nil {
			_, _ = findProcess(home)
		}
	})
	for range 1000 {
		require.NoError(t, os.WriteFile(filepath.Join(home, dataDirLock), crashed, 0o600))
		release, err := node.LockDir(home, node.LockInfo{})
		require.NoError(t, err)
		require.NoError(t, release())
	}
}

func TestHomeInUseByAnUnknownProcessIsNotRemoved(t *testing.T) {
	l := Layout{Dir: t.TempDir()}
	require.NoError(t, os.Mkdir(l.Home("n1"), 0o700))
	release, err := node.LockDir(l.Home("n2"), node.LockInfo{PID: 17, API: "off"})
	require.NoError(t, err)
	defer release()
	synctest.Test(t, func(t *testing.T) { requireCode(t, l.remove(), node.CodeTestnetRuns, node.ExitConflict) })
	require.DirExists(t, l.Home("n1"))
	require.DirExists(t, l.Home("n2"))
}

func TestCommandThatLocksAHomeIsNotANode(t *testing.T) {
	home := t.TempDir()
	release, err := node.LockDir(home, node.LockInfo{PID: os.Getpid()})
	require.NoError(t, err)
	defer release()
	_, err = findProcess(home)
	require.ErrorIs(t, err, os.ErrProcessDone)
}
