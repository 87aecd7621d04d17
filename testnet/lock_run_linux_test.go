package testnet

import (
	"fmt"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/consensus"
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
		return fmt.Sprintf("'%s' lock run two --ttl 60s --limit 2 --try -- %s", n.l.binary, command)
	}
	expect(0, "two", "--limit", "2", "--", "sh", "-c", inner(`sh -c '"$0" lock check two $P2PNODE_LOCK_TOKEN' "$0"`), n.l.binary)
	expect(node.ExitConflict, "two", "--limit", "2", "--", "sh", "-c", inner(inner("true")))
}

func TestCompatLimitAndPeriodNeedUpgradedVoters(t *testing.T) {
	t.Parallel()
	n := upRelease(t, "0.2", 4, 3)
	ctx := n.within(5 * soon)
	for _, name := range founders[:2] {
		n = n.upgrade(name)
		n.healthy(ctx, founders...)
		for _, flag := range []string{"--limit=2", "--once-per=1h"} {
			out, err := exec.CommandContext(ctx, currentBinary(t), "--home", n.l.home(name), "lock", "run", "job", flag, "--", "true").CombinedOutput()
			require.Error(t, err)
			require.Contains(t, string(out), "upgrade all voters")
		}
	}
	n = n.upgrade("n3")
	n.healthy(ctx, founders...)
	var tokens []api.Uint64
	for range 2 {
		lease, err := n.client("n1").Campaign(ctx, "job", consensus.CampaignOptions{Limit: 2, TTL: time.Minute})
		require.NoError(t, err)
		defer lease.Release(ctx)
		tokens = append(tokens, api.Uint64(lease.Token()))
	}
	old := n.client("n4")
	session, err := old.OpenSession(ctx, time.Minute)
	require.NoError(t, err)
	claim, err := old.AcquireLock(ctx, session.ID, "job", consensus.AcquireOptions{})
	require.NoError(t, err)
	require.False(t, claim.Granted)
	n.poll(ctx, "the old node to see the oldest holder and itself", func() (any, bool) {
		l, _ := old.Lock(ctx, "job", false)
		return l, l.Token == tokens[0] && l.Waiters == 1
	})
}
