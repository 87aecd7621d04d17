package handler_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/handler"
	"github.com/p2pnode/p2pnode/node/query"
)

// patience is the deadline of every wait, and the timeout of programs that must not time out.
const patience = 2 * time.Minute

type testNode struct {
	*node.Node
	t    *testing.T
	dir  string
	stop func()

	shutdownWait  time.Duration // of the handlers that handle starts; 0 for the default
	interruptions int           // likewise
}

// start runs a node that joins through seed, unless that is nil.
func start(t *testing.T, seed *testNode, handlers ...handler.Config) *testNode {
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir, cfg.Handlers, cfg.Work.Enabled = t.TempDir(), handlers, false
	if seed != nil {
		cfg.Network.Bootstrap = []string{fmt.Sprintf("%s/p2p/%s", seed.Info().Listen[0], seed.Info().ID)}
	}
	n, err := node.New(cfg, node.Options{})
	require.NoError(t, err)
	stop := background(t, func(ctx context.Context) { assert.NoError(t, n.Run(ctx)) })
	<-n.Ready()
	return &testNode{Node: n, t: t, dir: cfg.DataDir, stop: stop}
}

// background runs f until stop is called or the test ends.
func background(t *testing.T, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { f(ctx) })
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	return stop
}

// handle runs handlers beside the node, as in an open network, so that a test can restart them quickly.
func (n *testNode) handle(handlers ...handler.Config) (*handler.Set, func()) {
	s, err := handler.New(handlers, handler.Options{
		Replica: n.Replica(), Topics: n.Info().Topics, Queries: n.Queries(), Broadcaster: n.Broadcaster, DataDir: n.dir,
	})
	require.NoError(n.t, err)
	s.SetShutdownWait(n.shutdownWait)
	if n.interruptions > 0 {
		s.SetMaxInterruptions(n.interruptions)
	}
	stop := background(n.t, func(ctx context.Context) { _ = s.Run(ctx) })
	<-s.Started()
	return s, stop
}

func (n *testNode) send(name, payload string) live.ID {
	b, err := n.Broadcaster("")
	require.NoError(n.t, err)
	id, err := b.Send(n.t.Context(), name, []byte(payload), live.SendOptions{})
	require.NoError(n.t, err)
	return id
}

func (n *testNode) topic() *replica.Topic {
	topic, err := n.Topic("")
	require.NoError(n.t, err)
	return topic
}

func (n *testNode) set(key, value string) {
	_, err := n.topic().Set(n.t.Context(), key, []byte(value), replica.WriteOptions{})
	require.NoError(n.t, err)
}

func (n *testNode) ask(target *testNode, name, payload string) query.Answer {
	ctx, cancel := context.WithTimeout(n.t.Context(), patience)
	defer cancel()
	a, err := n.Queries().Ask(ctx, target.Info().ID, name, []byte(payload))
	require.NoError(n.t, err)
	return a
}

// lines returns the complete lines of a file in the data directory.
func (n *testNode) lines(file string) []string {
	text, _ := os.ReadFile(filepath.Join(n.dir, file))
	lines := strings.Split(string(text), "\n")
	return lines[:len(lines)-1]
}

func (n *testNode) awaitLines(file string, want ...string) {
	n.t.Helper()
	await(n.t, func() bool { return len(n.lines(file)) >= len(want) })
	require.Equal(n.t, want, n.lines(file))
}

func await(t *testing.T, cond func() bool) {
	t.Helper()
	for start := time.Now(); !cond(); time.Sleep(2 * time.Millisecond) {
		require.Less(t, time.Since(start), patience)
	}
}

func script(on, text string) handler.Config {
	return handler.Config{On: on, Command: []string{"sh", "-c", text}, Timeout: patience}
}

// record appends its standard input as one line to the file "log". A read that is interrupted appends nothing.
const record = `p=$(cat) && echo "$p" >>log`

func TestNoEventIsSkippedAcrossRestarts(t *testing.T) {
	restarts := 100
	if testing.Short() {
		restarts = 20
	}
	n, rng, h := start(t, nil), rand.New(rand.NewPCG(1, 2)), script("broadcast:e", record)
	n.interruptions = restarts + 1
	n.send("e", "before the handler existed")
	var want []string
	send := func() {
		for range rng.IntN(3) {
			want = append(want, fmt.Sprint(len(want)))
			n.send("e", want[len(want)-1])
			n.send("other", "x")
		}
	}
	for range restarts {
		_, stop := n.handle(h)
		send()
		time.Sleep(time.Duration(rng.IntN(8000)) * time.Microsecond) // about as long as a run, so that many are interrupted
		stop()
		send()
	}
	s, _ := n.handle(h)
	n.send("e", "end")
	await(t, func() bool { return slices.Contains(n.lines("log"), "end") })
	got := n.lines("log")
	require.LessOrEqual(t, len(got), len(want)+1+restarts, "a restart repeats at most one event")
	require.Equal(t, append(want, "end"), slices.Compact(got))
	require.Zero(t, s.Statuses()[0].Gaps)
}

// A service manager sends SIGTERM to the program and to the node at the same time.
func TestEventIsRepeatedIfItsProgramIsTerminatedFirst(t *testing.T) {
	n := start(t, nil)
	n.shutdownWait = patience
	_, stop := n.handle(script("broadcast:e", `echo $$ >pid; kill -TERM $$`))
	n.send("e", "one")
	await(t, func() bool { // the program has ended, and the handler has collected its exit status
		pid := n.lines("pid")
		return len(pid) == 1 && exec.Command("sh", "-c", "kill -0 "+pid[0]).Run() != nil
	})
	stop()
	n.handle(script("broadcast:e", record))
	n.awaitLines("log", "one")
}

func TestDamagedCursorReplaysTheRetainedEvents(t *testing.T) {
	n, h := start(t, nil), script("broadcast:*", record)
	s, stop := n.handle(h)
	n.send("a", "one")
	await(t, func() bool { return s.Statuses()[0].Succeeded == 1 })
	stop()
	files, err := filepath.Glob(filepath.Join(n.dir, "handler-cursors", "*"))
	require.NoError(t, err)
	require.Len(t, files, 1)
	require.NoError(t, os.WriteFile(files[0], []byte("damaged"), 0o600))
	s, _ = n.handle(h)
	n.awaitLines("log", "one", "one")
	require.EqualValues(t, 1, s.Statuses()[0].Gaps)
}

func TestProgramGetsThePayloadAndAMinimalEnvironment(t *testing.T) {
	t.Setenv("NODE_SECRET", "hidden")
	n := start(t, nil, script("broadcast:e", `cat >payload; env >env; echo >done`))
	payload := "$(touch injected); `touch injected`\x00\n\xff"
	id := n.send("e", payload)
	n.awaitLines("done", "")
	got, err := os.ReadFile(filepath.Join(n.dir, "payload"))
	require.NoError(t, err)
	require.Equal(t, payload, string(got))
	require.NoFileExists(t, filepath.Join(n.dir, "injected"))
	require.Subset(t, n.lines("env"), []string{
		"P2PNODE_EVENT=broadcast", "P2PNODE_NAME=e", "P2PNODE_ID=" + id.String(), "P2PNODE_FROM=" + n.Info().ID.String(), "P2PNODE_HOME=" + n.dir,
	})
	require.NotContains(t, n.lines("env"), "NODE_SECRET=hidden")
}

func TestPeerThatIsNotAllowedRunsNothing(t *testing.T) {
	n := start(t, nil)
	listed, stranger := start(t, n), start(t, n)
	handlers := []handler.Config{script("broadcast:e", record), script("state:k/", record), script("query:q", record), script("query:mine", record)}
	for i := range 3 {
		handlers[i].From = []string{listed.Info().ID.String()}
	}
	s, _ := n.handle(handlers...)
	for _, from := range []*testNode{listed, stranger} {
		await(t, func() bool { time.Sleep(200 * time.Millisecond); return from.ask(n, query.Ping, "").Reason == "" })
	}

	stranger.send("e", "stranger")
	stranger.set("k/1", "stranger")
	require.Equal(t, query.Denied, stranger.ask(n, "q", "stranger").Reason)
	require.Equal(t, query.Denied, listed.ask(n, "mine", "listed").Reason)
	await(t, func() bool {
		return !slices.ContainsFunc(s.Statuses(), func(s handler.Status) bool { return s.Denied == 0 })
	})
	require.Empty(t, n.lines("log"))

	listed.send("e", "event")
	n.awaitLines("log", "event")
	listed.set("k/2", "key")
	n.awaitLines("log", "event", "key")
	require.Empty(t, listed.ask(n, "q", "query").Reason)
	require.Empty(t, n.ask(n, "mine", "own").Reason)
	n.awaitLines("log", "event", "key", "query", "own")
}

func TestHandlerContinuesAfterProgramHangsOrFails(t *testing.T) {
	t.Parallel()
	// Only the programs that never end have a short timeout, so a slow machine cannot fail the others.
	hang, flood := script("broadcast:hang", `sleep 600 & wait`), script("broadcast:flood", `exec yes`)
	hang.Timeout, flood.Timeout = 100*time.Millisecond, 100*time.Millisecond
	n := start(t, nil, hang, flood, script("broadcast:fail", `head -c 1000000 /dev/zero | tr '\0' x; echo why >&2; exit 3`))
	for range 2 {
		n.send("hang", "")
		n.send("flood", "")
		n.send("fail", "")
	}
	await(t, func() bool { s := n.Handlers(); return s[0].TimedOut == 2 && s[1].TimedOut == 2 && s[2].Failed == 2 })
	last := n.Handlers()[2].LastError
	require.Regexp(t, `exit status 3: x+why$`, last)
	require.Less(t, len(last), 2000)
}

func TestShutdownKillsChildrenThatIgnoreSIGTERM(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the grace period")
	}
	if runtime.GOOS != "linux" {
		t.Skip("reads /proc")
	}
	t.Parallel()
	n := start(t, nil, script("broadcast:e", `trap '' TERM; sleep 600 & echo $! >pid; wait`))
	n.send("e", "")
	await(t, func() bool { return len(n.lines("pid")) == 1 })
	n.stop()
	await(t, func() bool {
		stat, err := os.ReadFile("/proc/" + n.lines("pid")[0] + "/stat")
		return err != nil || strings.Contains(string(stat), ") Z ")
	})
}

func TestQueryHandlers(t *testing.T) {
	n := start(t, nil,
		script("query:echo", `mkdir lock || exit 1; cat; echo noise >&2; rmdir lock`), script("query:full", `head -c 16384 /dev/zero`),
		script("query:flood", `exec yes`), script("query:fail", `echo secret; echo secret >&2; exit 3`))
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			a := n.ask(n, "echo", fmt.Sprint(i))
			assert.Equal(t, fmt.Sprint(i), string(a.Payload), "runs overlapped: %s", a.Detail)
		})
	}
	wg.Wait()
	require.Len(t, n.ask(n, "full", "").Payload, query.MaxPayload)
	flood, fail := n.ask(n, "flood", ""), n.ask(n, "fail", "")
	require.Equal(t, query.Failed, flood.Reason)
	require.Contains(t, flood.Detail, "more than 16384 bytes")
	require.Equal(t, query.Failed, fail.Reason)
	require.Equal(t, "the handler ended with exit status 3", fail.Detail)
	require.Contains(t, n.Metrics(), node.Metric{
		Name: "p2pnode_handler_waiting", Help: "Queries, member changes or state changes that wait for a handler.", Kind: node.Gauge,
		Labels: map[string]string{"handler": "query:echo"},
	})
}

func TestStateHandlerSeesChangesButNotTheSnapshot(t *testing.T) {
	n := start(t, nil)
	n.set("old", "x")
	n.handle(script("state:", `echo "$P2PNODE_CHANGE $P2PNODE_NAME $(cat)" >>log`))
	n.send("e", "keys of layers are hidden")
	n.set("a", "1")
	n.awaitLines("log", "put a 1")
	_, err := n.topic().Delete(t.Context(), "a", replica.WriteOptions{})
	require.NoError(t, err)
	n.awaitLines("log", "put a 1", "del a ")
}

func TestMemberHandlerSeesAJoinAndADeparture(t *testing.T) {
	n := start(t, nil, script("member:*", `echo "$P2PNODE_NAME $P2PNODE_FROM $(cat)" >>log`))
	other := start(t, n)
	id := other.Info().ID.String()
	logged := func(status string) bool {
		return slices.ContainsFunc(n.lines("log"), func(line string) bool {
			return strings.HasPrefix(line, status+" "+id+` {"id":"`+id+`",`) && strings.Contains(line, `"status":"`+status+`"`)
		})
	}
	await(t, func() bool { return logged("alive") })
	other.stop()
	await(t, func() bool { return logged("left") || logged("dead") }) // a stalled machine can lose the goodbye
	require.NotContains(t, strings.Join(n.lines("log"), ""), " "+n.Info().ID.String()+" {")
}

func TestMissingProgramPreventsTheStart(t *testing.T) {
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir, cfg.Handlers = t.TempDir(), []handler.Config{{On: "state:", Command: []string{"./missing"}}}
	_, err := node.New(cfg, node.Options{})
	require.Equal(t, node.ExitUsage, node.ExitCode(err))
	require.ErrorContains(t, err, `handler[1].command: cannot run "`+cfg.DataDir+`/missing": no such file`)
}
