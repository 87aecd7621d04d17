package testnet

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// helperEnv makes this test binary act as one of the helper programs below.
const helperEnv = "TESTNET_HELPER"

var helpers = map[string]func(args []string) int{
	"wait":     helpWait,
	"stubborn": helpStubborn,
	"fail":     helpFail,
	"node":     helpNode,
	"exec":     helpExec,
	"up":       helpUp,
}

func TestMain(m *testing.M) {
	if name := os.Getenv(helperEnv); name != "" {
		os.Exit(helpers[name](os.Args[1:]))
	}
	os.Exit(m.Run())
}

// helpWait runs until SIGTERM.
func helpWait([]string) int {
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGTERM)
	fmt.Println("waiting")
	<-c
	return 0
}

// helpStubborn ignores SIGTERM and runs until SIGKILL.
func helpStubborn([]string) int {
	signal.Ignore(syscall.SIGTERM)
	fmt.Println("waiting")
	for {
		time.Sleep(time.Hour) // the runtime would end an empty select as a deadlock
	}
}

// helpFail imitates a node that fails at startup.
func helpFail([]string) int {
	fmt.Fprintln(os.Stderr, "p2pnode: error: the moon is in the wrong phase")
	return node.ExitConflict
}

// helpNode imitates a node's API. All fake nodes agree, except that the one named by FAKE_ODD has a different state,
// and the one named by FAKE_BLIND sees no other member. FAKE_MEMBERS is the number of live members to report.
func helpNode(args []string) int {
	value := func(flag string) string { return args[slices.Index(args, flag)+1] }
	name := value("--name")
	status := api.Status{Node: api.StatusNode{ID: "12D3KooWFake" + name, Name: name}}
	fmt.Sscan(os.Getenv("FAKE_MEMBERS"), &status.Members.Alive)
	if os.Getenv("FAKE_BLIND") == name {
		status.Members.Alive = 1
	}
	digest := strings.Repeat("ab", 32)
	if os.Getenv("FAKE_ODD") == name {
		digest = strings.Repeat("cd", 32)
	}
	status.Topics = []api.TopicStatus{{Topic: "members", Digest: strings.Repeat("01", 32)}, {Topic: "main", Digest: digest}}
	paths, err := node.HomePaths(value("--home"))
	if err != nil {
		panic(err)
	}
	fmt.Println(name, "bootstraps:", strings.Count(strings.Join(args, " "), "--bootstrap"))
	fmt.Println("configured by:", slices.DeleteFunc(os.Environ(), func(e string) bool { return !strings.HasPrefix(e, "P2PNODE_") }))
	release, err := node.LockDir(paths.Data, node.LockInfo{PID: os.Getpid(), API: "unix:" + paths.Socket})
	if err != nil {
		panic(err)
	}
	defer release()
	os.Remove(paths.Socket) // left by the previous run
	listener, err := net.Listen("unix", paths.Socket)
	if err != nil {
		panic(err)
	}
	answer := func(v any) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(v)
		}
	}
	http.Handle("/readyz", answer(api.Health{Status: "ok", Checks: []api.Check{}}))
	http.Handle("/v1/status", answer(status))
	go http.Serve(listener, nil)
	return helpWait(nil)
}

// helpExec runs `testnet exec` on the testnet in P2PNODE_TESTNET_DIR.
func helpExec(args []string) int {
	os.Unsetenv(helperEnv)
	err := Exec(Options{}, args[0], args[1:])
	fmt.Fprintln(os.Stderr, err)
	return node.ExitCode(err)
}

// helpUp runs `testnet up` with the number of nodes in its argument, using the program in TESTNET_BINARY.
func helpUp(args []string) int {
	os.Setenv(helperEnv, "node")
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt)
	defer cancel()
	var n int
	fmt.Sscan(args[0], &n)
	if _, err := Up(ctx, Options{}, n); err != nil {
		return node.ExitCode(err)
	}
	fmt.Println("up")
	return 0
}

// fake returns the options for a testnet of helper processes in a temporary directory. Both are removed when the test
// ends.
func fake(t *testing.T, helper string) Options {
	t.Helper()
	t.Setenv(helperEnv, helper)
	self, err := os.Executable()
	require.NoError(t, err)
	return atEnd(t, Options{Dir: t.TempDir(), Binary: self})
}

func atEnd(t testing.TB, o Options) Options {
	t.Cleanup(func() {
		_, _, err := Down(context.Background(), o)
		require.NoError(t, err)
		requireNoProcess(t, o)
	})
	return o
}

// requireNoProcess looks in the system's list of processes, not in the testnet's own files.
func requireNoProcess(t testing.TB, o Options) {
	t.Helper()
	l, err := o.Layout()
	require.NoError(t, err)
	out, err := exec.Command("pgrep", "-f", "run --home "+regexp.QuoteMeta(l.Dir+"/")).Output()
	require.Equal(t, 1, exitCode(t, err), "processes of %s are left: %s", l.Dir, out)
}

// helperCommand returns the command for a helper, without starting it.
func helperCommand(t *testing.T, helper string, args ...string) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(self, args...)
	cmd.Env = append(os.Environ(), helperEnv+"="+helper)
	return cmd
}

// startHelper runs a helper with a home and a pid file of its own, and returns when it has printed its first line.
func startHelper(t *testing.T, helper string, args ...string) Process {
	t.Helper()
	cmd := helperCommand(t, helper, args...)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	home := t.TempDir()
	pid, err := createPIDFile(home)
	require.NoError(t, err)
	defer pid.Close()
	cmd.Stdin = pid
	require.NoError(t, cmd.Start())
	_, err = out.Read(make([]byte, 1))
	require.NoError(t, err)
	require.NoError(t, writePID(pid, cmd.Process.Pid))
	waited := make(chan struct{})
	go func() {
		defer close(waited)
		_ = cmd.Wait()
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-waited
	})
	return Process{PID: cmd.Process.Pid, home: home, local: true}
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
