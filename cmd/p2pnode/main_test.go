package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
	"github.com/p2pnode/p2pnode/testnet/testkit/sockettest"
)

func TestMain(m *testing.M) {
	// .ci/test passes these on for other packages, and the command would warn that it does not know them.
	for _, name := range []string{"BINARY", "RELEASES", "SEED", "SKIPS"} {
		os.Unsetenv("P2PNODE_TEST_" + name)
	}
	testscript.Main(m, map[string]func(){"p2pnode": main, "timeout": timeout})
}

// timeout SECONDS PROGRAM ARG... stands in for GNU timeout, which macOS lacks. It fails if the program fails or takes too long.
func timeout() {
	limit, err := time.ParseDuration(os.Args[1] + "s")
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[2], os.Args[3:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		log.Fatal(errors.Join(ctx.Err(), err))
	}
}

// TestScripts runs testdata/*.txtar, which use the command as a user does. Each script has its own home directories.
func TestScripts(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir:         "testdata",
		WorkdirRoot: sockettest.Dir(t), // so that each home can hold its socket
		Setup: func(env *testscript.Env) error {
			env.Setenv("HOME", filepath.Join(env.WorkDir, "user"))
			testnets := filepath.Join(env.WorkDir, "testnets")
			env.Setenv("P2PNODE_TESTNET_DIR", testnets)
			env.Setenv("GORACE", "atexit_sleep_ms=0") // or each command sleeps for a second under -race
			env.Values[scriptTest{}] = env.T()
			porttest.ReserveForTestnets(env.T().(testing.TB), testnets)
			env.Defer(func() { // stop the processes that a failed script has left running
				if _, _, err := testnet.Down(context.Background(), testnet.Options{Dir: testnets}); err != nil {
					t.Error(err)
				}
			})
			return nil
		},
		Condition: func(name string) (bool, error) {
			if name != "hangup" {
				return false, fmt.Errorf("no condition %q", name)
			}
			return !signal.Ignored(syscall.SIGHUP), nil // under nohup, child processes ignore SIGHUP too
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){"exits": exits, "capture": capture, "port": port, "schemas": checkSchemas},
	})
}

// exits implements the script command "exits CODE PROGRAM ARG...", which fails unless the program exits with CODE.
func exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE PROGRAM ARG...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	code := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		var exit *exec.ExitError
		if !errors.As(err, &exit) {
			ts.Fatalf("%v", err)
		}
		code = exit.ExitCode()
	}
	if code != want {
		ts.Fatalf("exit code %d, want %d", code, want)
	}
}

// capture implements the script command "capture NAME REGEXP", which sets an environment variable to the first submatch
// in the last command's output.
func capture(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: capture NAME REGEXP")
	}
	re, err := regexp.Compile("(?m)" + args[1])
	ts.Check(err)
	match := re.FindStringSubmatch(ts.ReadFile("stdout"))
	if len(match) < 2 {
		ts.Fatalf("no match for %q in stdout", args[1])
	}
	ts.Setenv(args[0], match[1])
}

// port NAME sets an environment variable to a port that stays free until the script listens there.
func port(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: port NAME")
	}
	ts.Setenv(args[0], strconv.Itoa(porttest.Reserve(ts.Value(scriptTest{}).(testing.TB))))
}

// scriptTest is the key of a script's own test among its values.
type scriptTest struct{}
