package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
)

func TestLockRunPassesSignalsAndStopsDaemons(t *testing.T) {
	t.Parallel()
	n := upWithVoters(t, 1, 1)
	ctx := n.within(5 * time.Minute)
	// The daemon prints the guard's process ID. It keeps standard output open, so exit also waits for it.
	const script = `for s in 1 3 10; do trap "echo $s" $s; done; trap 'exit 7' TERM; ulimit -c 0
		(env -i setsid sh -c "echo $PPID; exec sleep 600" &); while :; do sleep 0.05; done`
	r := n.lockRun(ctx, "n1", "60s", script)
	r.token()
	for _, sig := range []syscall.Signal{syscall.SIGHUP, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1} {
		if signal.Ignored(sig) { // under nohup
			continue
		}
		require.NoError(t, r.cmd.Process.Signal(sig))
		require.EqualValues(t, sig, r.token())
	}
	require.NoError(t, r.cmd.Process.Signal(syscall.SIGTERM))
	require.Equal(t, 7, r.exit())

	r = n.lockRun(ctx, "n1", "60s", `sleep 600 & echo $(setsid sh -c 'echo $$; exec sleep 600 >&-' &)`)
	daemon := int(r.token())
	require.Zero(t, r.exit())
	require.NoError(t, syscall.Kill(daemon, syscall.SIGKILL), "a command that exits by itself may leave a daemon")

	r = n.lockRun(ctx, "n1", "60s", script)
	require.NoError(t, syscall.Kill(int(r.token()), syscall.SIGKILL))
	require.Equal(t, 128+int(syscall.SIGKILL), r.exit())

	r = n.lockRun(ctx, "n1", "60s", script)
	r.token()
	require.NoError(t, r.cmd.Process.Kill())
	require.Equal(t, -1, r.exit())
}

// A shell that has started a helper becomes lock run, which then inherits the helper's orphans.
func TestLockRunSparesTheOrphansOfAnEarlierChild(t *testing.T) {
	t.Parallel()
	n := upWithVoters(t, 1, 1)
	ctx := n.within(5 * time.Minute)
	_, code := n.settled(ctx, "n1", "lock", "run", "--ttl", "60s", "first", "--", "true")
	require.Zero(t, code)
	const script = `(until [ -e running ]; do sleep 0.05; done; (sleep 600 & echo $! >orphan); touch orphaned) >/dev/null 2>&1 &
		exec "$0" --home "$1" lock run --ttl 60s job -- sh -c 'touch running; until [ -e orphaned ]; do sleep 0.05; done; cat orphan'`
	cmd := exec.CommandContext(ctx, "sh", "-c", script, n.l.Binary, n.l.Home("n1"))
	cmd.Dir = t.TempDir()
	out, err := cmd.Output()
	require.NoError(t, err)
	orphan, err := strconv.Atoi(strings.TrimSpace(string(out)))
	require.NoError(t, err)
	state, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", orphan))
	require.NoError(t, err)
	require.NotContains(t, string(state), ") Z ", "it has ended")
	require.NoError(t, syscall.Kill(orphan, syscall.SIGKILL))
}

func TestLockRunWithLimitAndPeriod(t *testing.T) {
	t.Parallel()
	n := upWithVoters(t, 1, 1)
	ctx := n.within(5 * time.Minute)
	expect := func(want int, args ...string) {
		t.Helper()
		out, code := n.settled(ctx, "n1", append([]string{"lock", "run", "--ttl", "60s"}, args...)...)
		require.Equal(t, want, code, "%s: %s", args, out)
	}
	expect(42, "nightly", "--once-per", "1d", "--", "sh", "-c", "exit 42")
	expect(0, "nightly", "--once-per", "1d", "--", "false")
	expect(node.ExitConflict, "nightly", "--once-per", "1d", "--try", "--", "false")

	// The inner commands find the node in their environment.
	inner := func(command string) string {
		return fmt.Sprintf("'%s' lock run two --ttl 60s --limit 2 --try -- %s", n.l.Binary, command)
	}
	expect(0, "two", "--limit", "2", "--", "sh", "-c", inner(`sh -c '"$0" lock check two $P2PNODE_LOCK_TOKEN' "$0"`), n.l.Binary)
	expect(node.ExitConflict, "two", "--limit", "2", "--", "sh", "-c", inner(inner("true")))
}
