package e2e

import (
	"context"
	"debug/buildinfo"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"runtime/debug"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
)

const (
	checkoutRoot = "../.."
	pollEvery    = 50 * time.Millisecond

	// These files are in the home of a running node.
	pidFile     = "pid"
	dataDirLock = "LOCK"
)

func TestMain(m *testing.M) {
	if signal.Ignored(syscall.SIGHUP) { // under nohup; nodes would inherit an ignored signal, but not a handled one
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	os.Exit(testbin.Main(m))
}

// real returns the options for a testnet of p2pnode with its own directory and ports. Its processes are stopped at the end of t.
func real(t testing.TB) testnet.Options {
	t.Helper()
	// The deadline allows for other tests that run at the same time.
	o := testnet.Options{Binary: testbin.Current(t), Dir: t.TempDir(), Deadline: 2 * time.Minute}
	porttest.ReserveForTestnets(t, o.Dir)
	return atEnd(t, o)
}

func TestNodesHaveTheRaceDetectorIfTheTestsDo(t *testing.T) {
	info, err := buildinfo.ReadFile(testbin.Current(t))
	require.NoError(t, err)
	require.Equal(t, testbin.Raced(), slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}))
}

// command returns a command that is interrupted when ctx is done.
func command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 5 * time.Second
	return cmd
}

func atEnd(t testing.TB, o testnet.Options) testnet.Options {
	t.Cleanup(func() {
		_, _, err := testnet.Down(context.Background(), o)
		require.NoError(t, err)
		requireNoProcess(t, o)
	})
	return o
}

// requireNoProcess looks in the system's list of processes, not in the testnet's own files.
func requireNoProcess(t testing.TB, o testnet.Options) {
	t.Helper()
	l, err := o.Layout()
	require.NoError(t, err)
	out, err := exec.Command("pgrep", "-f", "run --home "+regexp.QuoteMeta(l.Dir+"/")).Output()
	require.Equal(t, 1, exitCode(t, err), "processes of %s are left: %s", l.Dir, out)
}

// exitCode returns the exit code for the error of a finished command, or -1 if a signal killed it.
func exitCode(t testing.TB, err error) int {
	t.Helper()
	if err == nil {
		return 0
	}
	var e *exec.ExitError
	require.ErrorAs(t, err, &e)
	return e.ExitCode()
}

// writeFile writes a file with the mode that a node requires of keys and tokens.
func writeFile(file string, data []byte) error { return atomicfile.Write(file, data) }
