package program

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestCallerProcess is the process that startCaller starts.
func TestCallerProcess(t *testing.T) {
	script := os.Getenv("CALLER_SCRIPT")
	if script == "" {
		t.Skip("only runs as a child of other tests")
	}
	_, _, err := Run(t.Context(), Spec{Command: []string{"sh", "-c", script}, Ledger: OpenLedger("ledger")})
	require.NoError(t, err)
}

// startCaller runs script from another process, and returns the descendant whose ID the script writes to the file "pid".
func startCaller(t *testing.T, script string) (caller *exec.Cmd, descendant identity) {
	self, err := os.Executable()
	require.NoError(t, err)
	caller = exec.CommandContext(t.Context(), self, "-test.run=^TestCallerProcess$")
	caller.Dir, caller.Env = t.TempDir(), append(os.Environ(), "CALLER_SCRIPT="+script)
	require.NoError(t, caller.Start())
	pid, err := strconv.Atoi(awaitLine(t, Spec{Dir: caller.Dir}, "pid"))
	require.NoError(t, err)
	handle, _ := os.FindProcess(pid)
	t.Cleanup(func() { _, _ = handle.Kill(), caller.Wait() })
	p, err := readStat(pid)
	require.NoError(t, err)
	return caller, p.identity
}

func stillRuns(id identity) bool {
	p, err := readStat(id.pid)
	return err == nil && p.identity == id && !p.zombie
}

func TestPipelineEndsWhenItsCallerIsKilled(t *testing.T) {
	caller, child := startCaller(t, `sh -c 'sleep 0.5; echo $$ >pid; exec env -i sleep 600' | wc -c`)
	require.NoError(t, caller.Process.Kill())
	require.Eventually(t, func() bool { return !stillRuns(child) }, time.Minute, 5*time.Millisecond)
}

func TestLedgerEndsAnotherSessionOnlyOnceItsCallerIsDead(t *testing.T) {
	caller, child := startCaller(t, `setsid sh -c 'echo $$ >pid; exec sleep 600' | wc -c`)
	ledger, copied := filepath.Join(caller.Dir, "ledger"), filepath.Join(t.TempDir(), "ledger")
	text, err := os.ReadFile(ledger)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(copied, text, 0o600))
	OpenLedger(copied)
	require.True(t, stillRuns(child), "a copy of the directory has ended a run of the original")

	require.NoError(t, caller.Process.Kill())
	require.Error(t, caller.Wait())
	OpenLedger(ledger)
	require.False(t, stillRuns(child))
}

func TestDaemonOfAFinishedRunOutlivesItsCaller(t *testing.T) {
	caller, daemon := startCaller(t, `sleep 600 >/dev/null 2>&1 & echo $! >pid`)
	require.NoError(t, caller.Wait())
	OpenLedger(filepath.Join(caller.Dir, "ledger"))
	require.True(t, stillRuns(daemon))
}

func TestExitCountsThatIsCollectedAfterTheTimeIsUp(t *testing.T) {
	cmd, p := exec.Command("true"), &process{spec: &Spec{}, exited: make(chan struct{})}
	require.NoError(t, p.tree.start(cmd, p.spec, "marker"))
	require.Eventually(t, func() bool { return !stillRuns(p.tree.root) }, time.Minute, time.Millisecond)
	time.AfterFunc(50*time.Millisecond, func() { // as after a stall, when the timer may run first
		p.result = resultOf(p.tree.wait(cmd.Process))
		close(p.exited)
	})
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	require.NoError(t, p.await(ctx))
}
