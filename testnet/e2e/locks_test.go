package e2e

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/testkit/linearize"
)

func upWithVoters(t testing.TB, nodes, voters int) testNet {
	o := real(t)
	o.Voters = voters
	return upWith(t, o, nodes)
}

// printToken is a script that prints the token, and leaves a child that keeps standard output open.
const printToken = `sleep 600 & echo $P2PNODE_LOCK_TOKEN; wait`

// lockRun is a process of `p2pnode lock run`.
type lockRun struct {
	t      testing.TB
	cmd    *exec.Cmd
	output *bufio.Reader
}

// lockRun returns once the process holds the lock "job" or waits for it. It starts another if the voters do not answer the first.
func (n testNet) lockRun(ctx context.Context, name, ttl, script string) (r *lockRun) {
	n.t.Helper()
	addr := n.client(name).Addr()
	n.poll(ctx, "lock run to reach the voters", func() (any, bool) {
		cmd := exec.CommandContext(ctx, n.l.Binary, "--api", addr, "--json", "lock", "run", "job", "--ttl", ttl, "--value", "at "+name, "--", "sh", "-c", script)
		stdout, err := cmd.StdoutPipe()
		require.NoError(n.t, err)
		stderr, err := cmd.StderrPipe()
		require.NoError(n.t, err)
		require.NoError(n.t, cmd.Start())
		n.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
		context.AfterFunc(ctx, func() { stdout.Close() })
		r = &lockRun{n.t, cmd, bufio.NewReader(stdout)}
		line, _ := bufio.NewReader(stderr).ReadString('\n')
		return line, strings.HasPrefix(line, `{"type":`)
	})
	return r
}

// token waits until the command runs.
func (r *lockRun) token() uint64 {
	r.t.Helper()
	var token uint64
	_, err := fmt.Fscanln(r.output, &token)
	require.NoError(r.t, err)
	return token
}

// exit waits until lock run, the command and its child have all ended.
func (r *lockRun) exit() int {
	r.t.Helper()
	_, err := io.Copy(io.Discard, r.output)
	require.NoError(r.t, err)
	return exitCode(r.t, r.cmd.Wait())
}

// settled runs a command until the voters answer it, which on a stalled machine may take several attempts.
func (n testNet) settled(ctx context.Context, name string, args ...string) (out string, code int) {
	n.t.Helper()
	n.poll(ctx, strings.Join(args, " "), func() (any, bool) {
		out, code = n.run(name, "", args...)
		return code, code != node.ExitUnreachable && code != node.ExitTimeout
	})
	return out, code
}

// raftLeader returns the name of a node that holds itself to be the leader.
func (n testNet) raftLeader(ctx context.Context, clients map[string]*api.Client) (leader string) {
	n.t.Helper()
	n.poll(ctx, "a leader", func() (any, bool) {
		for name, c := range clients {
			if leads(ctx, c) {
				leader = name
			}
		}
		return nil, leader != ""
	})
	return leader
}

func leads(ctx context.Context, c *api.Client) bool {
	s, err := c.Consensus(ctx)
	return err == nil && s.Role == consensus.RoleLeader
}

func TestLockCommands(t *testing.T) {
	t.Parallel()
	n := upWithVoters(t, 4, 3)
	ctx := n.within(5 * time.Minute)
	expect := func(want int, name string, args ...string) string {
		t.Helper()
		out, code := n.settled(ctx, name, args...)
		require.Equal(t, want, code, "%s: %s", args, out)
		return out
	}
	expect(42, "n4", "lock", "run", "once", "--ttl", "60s", "--", "sh", "-c", "exit 42")
	expect(node.ExitNotFound, "n4", "leader", "job", "--consistent")

	first := n.lockRun(ctx, "n4", "60s", printToken)
	token := strconv.FormatUint(first.token(), 10)
	require.Equal(t, "at n4\n", expect(0, "n1", "leader", "job", "--consistent", "--quiet"))
	require.Contains(t, expect(0, "n2", "lock", "ls", "--consistent"), token)
	expect(node.ExitConflict, "n2", "lock", "run", "job", "--try", "--", "true")
	expect(0, "n3", "lock", "check", "job", token)
	send := []string{"broadcast", "send", "ledger", "one", "--order", "total", "--fence", "job:" + token, "--id"}
	require.Contains(t, expect(0, "n4", append(send, "a")...), "as event 1")
	require.Contains(t, expect(0, "n2", append(send, "a")...), "already sent as event 1")

	second := n.lockRun(ctx, "n4", "60s", printToken)
	observer := n.client("n4")
	n.poll(ctx, "the waiter to be published", func() (any, bool) {
		l, err := observer.Lock(ctx, "job", false)
		return err, l.Waiters > 0
	})
	_, err := testnet.Kill(ctx, n.o, n.raftLeader(ctx, map[string]*api.Client{"n1": n.client("n1"), "n2": n.client("n2"), "n3": n.client("n3")}))
	require.NoError(t, err)
	require.Contains(t, expect(0, "n4", append(send, "b")...), "as event 2")
	require.NoError(t, first.cmd.Process.Signal(syscall.SIGTERM))
	require.Equal(t, 128+int(syscall.SIGTERM), first.exit())
	require.Greater(t, strconv.FormatUint(second.token(), 10), token)
	expect(node.ExitConflict, "n4", "lock", "check", "job", token)
	expect(node.ExitConflict, "n4", append(send, "c")...)

	watch := []string{"broadcast", "watch", "--order", "total", "--replay", "--consumer", "books", "--count", "1", "--timeout", "1m"}
	require.Contains(t, expect(0, "n4", watch...), " #1  one")
	require.Contains(t, expect(0, "n4", watch...), " #2  one")

	require.NoError(t, second.cmd.Process.Kill())
	require.Equal(t, -1, second.exit(), "the guard ends the command and its child")
}

// The command ends although lock run is paused, and the lock passes on.
func TestPausedLockRunLosesItsCommand(t *testing.T) {
	t.Parallel()
	n := upWithVoters(t, 1, 1)
	ctx := n.within(5 * time.Minute)
	fifo := filepath.Join(t.TempDir(), "fifo") // open for as long as the command or its child runs
	require.NoError(t, syscall.Mkfifo(fifo, 0o600))
	alive, err := os.OpenFile(fifo, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	require.NoError(t, err)
	defer alive.Close()
	context.AfterFunc(ctx, func() { alive.Close() })
	script := `exec 3>'` + fifo + `'; trap 'echo interrupted' INT; echo $P2PNODE_LOCK_TOKEN; while :; do sleep 600 & wait; done`

	// Once lock run has passed on a signal, it has also given the guard a deadline. A machine that stalls may lose the lease before that.
	var paused *lockRun
	var token uint64
	n.poll(ctx, "a command that gets a signal", func() (any, bool) {
		paused = n.lockRun(ctx, "n1", "2s", script)
		_, _ = fmt.Fscanln(paused.output, &token)
		require.NoError(t, paused.cmd.Process.Signal(syscall.SIGINT))
		line, err := paused.output.ReadString('\n')
		return err, line == "interrupted\n"
	})
	require.NoError(t, paused.cmd.Process.Signal(syscall.SIGSTOP))
	_, err = io.Copy(io.Discard, alive)
	require.NoError(t, err)
	require.Greater(t, n.lockRun(ctx, "n1", "60s", printToken).token(), token)
	require.NoError(t, paused.cmd.Process.Signal(syscall.SIGCONT))
	require.Equal(t, node.ExitConflict, paused.exit())
}

// historyClient lets the clients of package linearize use a node's API.
type historyClient struct{ *api.Client }

func (c historyClient) Append(ctx context.Context, payload, id string, token uint64) (uint64, error) {
	o := api.BroadcastOptions{Order: api.OrderTotal, ID: id}
	if token != 0 {
		o.Fence = fmt.Sprint("register:", token)
	}
	sent, err := c.Broadcast(ctx, "history", []byte(payload), o)
	if e := (*api.Error)(nil); errors.As(err, &e) && e.Code == node.CodeNotHolder {
		return 0, nil
	}
	return uint64(sent.Seq), err
}

func (c historyClient) Campaign(ctx context.Context) (linearize.Lease, error) {
	return c.Client.Campaign(ctx, "register", consensus.CampaignOptions{TTL: 2 * time.Second})
}

func (c historyClient) Holder(ctx context.Context) (uint64, error) {
	l, err := c.Lock(ctx, "register", true)
	return uint64(l.Token), err
}

// readLog returns the payloads of the records before the number end.
func readLog(ctx context.Context, t testing.TB, c *api.Client, end uint64) (log []string) {
	t.Helper()
	for d, err := range c.WithTotalOrder().WatchBroadcast(ctx, api.SubscribeOptions{Replay: true}) {
		require.NoError(t, err)
		if d.Type == api.EventSubscribed {
			continue
		}
		require.Equal(t, api.EventBroadcast, d.Type)
		require.EqualValues(t, len(log)+1, d.Event.Seq)
		if uint64(d.Event.Seq) == end {
			return log
		}
		log = append(log, string(d.Event.Payload))
	}
	t.Fatalf("the log ends after %d of %d records", len(log), end)
	return nil
}

// checkHistory runs the clients of package linearize on all nodes, calls each fault in turn, and checks the history and the nodes' logs.
func checkHistory(ctx context.Context, t *testing.T, clients []*api.Client, faults ...func(progress func())) {
	h, stop := linearize.Start(ctx, linearize.Workload{
		Nodes: len(clients), Node: func(i int) linearize.Node { return historyClient{clients[i]} }, Seed: 1, Pause: 30 * time.Millisecond,
	})
	defer stop()
	poll := testNet{t: t}.poll
	progress := func() {
		appends, writes := h.Appends.Load(), h.Writes.Load()
		poll(ctx, "appends and a fenced write", func() (any, bool) { return h.Grants.Load(), h.Appends.Load() > appends+1 && h.Writes.Load() > writes })
	}
	progress()
	for i, fault := range faults {
		start := time.Now()
		fault(progress)
		repaired := time.Now()
		progress()
		t.Logf("fault %d lasted %s, and the clients made progress %s later", i+1, repaired.Sub(start), time.Since(repaired))
	}
	poll(ctx, "a write with an old token", func() (any, bool) { return nil, h.Refusals.Load() > 0 })
	stop()
	var end uint64
	poll(ctx, "the last record", func() (_ any, ok bool) {
		var err error
		end, err = historyClient{clients[0]}.Append(ctx, "end", "end", 0)
		return err, err == nil
	})
	log := readLog(ctx, t, clients[0], end)
	for _, c := range clients[1:] {
		require.Equal(t, log, readLog(ctx, t, c, end))
	}
	require.NoError(t, h.Check(log))
	t.Logf("%d records, %d grants, %d fenced writes, %d refused", len(log), h.Grants.Load(), h.Writes.Load(), h.Refusals.Load())
}

func TestHistoryUnderKillsPausesAndVoterChanges(t *testing.T) {
	t.Parallel()
	n := upWithVoters(t, 4, 3)
	ctx := n.within(10 * time.Minute)
	voters := map[string]*api.Client{"n1": n.client("n1"), "n2": n.client("n2"), "n3": n.client("n3")}
	kill := func(between func(), names ...string) {
		for _, name := range names {
			_, err := testnet.Kill(ctx, n.o, name)
			require.NoError(t, err)
		}
		between()
		for _, name := range names {
			_, err := testnet.Restart(ctx, n.o, name)
			require.NoError(t, err)
		}
	}
	// change repeats a change of the voters, which may fail although it took effect, until a voter sees the given number of them.
	change := func(at *api.Client, want int, act func() (api.ConsensusStatus, error)) {
		n.poll(ctx, fmt.Sprint(want, " voters"), func() (any, bool) {
			_, err := act()
			s, _ := at.Consensus(ctx)
			return err, len(s.Voters) == want && !slices.ContainsFunc(s.Voters, func(v api.ConsensusVoter) bool { return v.Role == consensus.RoleLearner })
		})
	}
	checkHistory(ctx, t, []*api.Client{voters["n1"], voters["n2"], voters["n3"], n.client("n4")},
		func(progress func()) { kill(progress, n.raftLeader(ctx, voters)) },
		func(func()) { n.freeze(n.raftLeader(ctx, voters), 3*time.Second) }, // longer than an election and than a lease
		func(progress func()) {
			leader, other := n.raftLeader(ctx, voters), voters["n1"]
			if leader == "n1" {
				other = voters["n2"]
			}
			change(other, 2, func() (api.ConsensusStatus, error) { return other.RemoveVoter(ctx, leader) })
			progress()
			change(other, 3, func() (api.ConsensusStatus, error) { return other.AddVoter(ctx, leader) })
		},
		func(func()) { kill(func() {}, "n1", "n2", "n3") },
	)
}
