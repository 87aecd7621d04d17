package main

import (
	"context"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/sockettest"
)

func TestNodeWhoseOutputIsNotReadServesAndStops(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	unread, output, err := os.Pipe()
	require.NoError(t, err)
	defer unread.Close()
	defer output.Close()
	require.NoError(t, output.SetWriteDeadline(time.Now().Add(time.Second)))
	_, err = output.Write(make([]byte, 4<<20))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded, "the pipe is full")

	home := sockettest.Dir(t)
	run := exec.CommandContext(ctx, "p2pnode", "run", "--profile", "local", "--home", home, "--log-level", "debug")
	run.Stdout, run.Stderr = output, output
	require.NoError(t, run.Start())
	for _, args := range [][]string{{"wait", "ready"}, {"state", "set", "color", "teal"}} {
		out, err := exec.CommandContext(ctx, "p2pnode", append(args, "--home", home, "--timeout", "1m")...).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	require.NoError(t, run.Process.Signal(syscall.SIGTERM))
	require.NoError(t, run.Wait())
}
