package e2e

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
)

// Where Debian's package wine64 has its programs.
const wineLoader, wineServer = "/usr/lib/wine/wine64", "/usr/lib/wine/wineserver64"

// wine is a Windows installation of its own, with the Windows builds of this checkout in its working directory.
//
// Go programs get neither UDP nor Unix sockets in Wine 8, so its nodes use TCP for their peers and for the API.
type wine struct {
	dir   string
	env   []string
	token string // for the API of every node
}

func TestWine(t *testing.T) {
	if os.Getenv("P2PNODE_TEST_WINE") == "" {
		t.Skip("builds for Windows, which takes minutes: run '.ci/test wine'")
	}
	w := startWine(t)
	t.Run("system errors", func(t *testing.T) {
		out, err := w.command(t.Context(), "errno.test.exe", "-test.v", "-test.run", "OfThisSystem").CombinedOutput()
		require.NoError(t, err, string(out))
		require.Contains(t, string(out), "--- PASS")
	})
	t.Run("nodes", w.testNodes)
	t.Run("testnet", w.testTestnet)
}

func (w wine) testNodes(t *testing.T) {
	a, b := w.newNode(t, "a"), w.newNode(t, "b")
	a.start(t)
	address, _, _ := strings.Cut(a.ask(t, "id", "--addrs"), "\n")
	killB := b.start(t, "--bootstrap", address)
	a.ask(t, "wait", "members=2")

	t.Log("a key is replicated")
	a.ask(t, "state", "set", "color", "teal", "--wait", "all")
	require.Equal(t, "teal", b.ask(t, "state", "get", "color"))
	b.ask(t, "state", "set", "shape", "round", "--wait", "all")

	t.Log("a data directory and a port that are in use are recognized")
	require.Contains(t, w.fails(t, node.ExitConflict, "run", "--home", "a", "--profile", "local"), "is in use by pid")
	taken, _, _ := strings.Cut(address, "/p2p/")
	require.Contains(t, w.fails(t, node.ExitConflict, "run", "--home", "c", "--profile", "local", "--listen", taken),
		"is in use by another process")

	t.Log("the Go subscriber follows a link")
	subscriber := w.command(inTime(t), "subscribe.exe", a.ask(t, "link"))
	stdout, err := subscriber.StdoutPipe()
	require.NoError(t, err)
	stopSubscriber := startKillable(t, subscriber)
	lines := bufio.NewScanner(stdout)
	awaitLine(t, lines, `"color" = "teal"`)
	a.ask(t, "state", "set", "color", "plum", "--wait", "all")
	awaitLine(t, lines, `"color" = "plum"`)
	stopSubscriber()

	t.Log("a nonce job finishes")
	a.ask(t, "work", "submit", "--payload", genesis, "--range", "2083000000:2084000000", "--name", "genesis", "--wait")
	require.Contains(t, a.ask(t, "work", "show", "genesis"), "2083236893")

	t.Log("a killed node is detected by its refused port, and restarts with its data")
	killB()
	a.ask(t, "wait", "members=1")
	require.Contains(t, a.ask(t, "members", "b"), "connection refused")
	a.ask(t, "stop") // so that b can have its keys only from its own disk
	b.start(t)
	require.Equal(t, "round", b.ask(t, "state", "get", "shape"))
	b.ask(t, "stop")
}

// A testnet needs UDP and Unix sockets, so it never becomes ready in Wine. Its control of processes can be tested all the same.
func (w wine) testTestnet(t *testing.T) {
	require.Contains(t, w.fails(t, node.ExitCheck, "testnet", "up", "-n", "2"), "WSL")

	l := testnet.Layout{Dir: filepath.Join(w.dir, "testnets", testnet.DefaultName)}
	n1 := w.newNode(t, filepath.Join("testnets", testnet.DefaultName, "n1"))
	require.NoError(t, l.Save(testnet.Plan{Nodes: []testnet.PlannedNode{{Name: "n1", Port: n1.port}}}))
	restart := func() {
		require.Contains(t, w.fails(t, node.ExitCheck, "testnet", "restart", "n1", "--timeout", "1ms"), "WSL")
		n1.ask(t, "wait", "ready") // it has outlived the command
	}
	status := func() string {
		stdout, _, _ := w.run(t, "testnet", "status", "--json")
		return stdout
	}
	restart()
	require.Contains(t, status(), `"state":"silent"`)
	require.Contains(t, w.fails(t, node.ExitConflict, "testnet", "up", "-n", "2"), "is already running")
	require.Contains(t, w.fails(t, node.ExitUsage, "testnet", "pause", "n1"), "WSL")
	require.Equal(t, n1.ask(t, "id"), w.succeeds(t, "testnet", "exec", "n1", "--", "p2pnode", "id"))
	w.fails(t, 7, "testnet", "exec", "n1", "--", "cmd", "/c", "exit 7")

	w.succeeds(t, "testnet", "kill", "n1")
	require.Contains(t, status(), `"state":"killed"`)
	w.fails(t, node.ExitUnreachable, "--api", n1.api, "status")

	restart()
	w.run(t, "testnet", "down") // it stops the node and then fails, because Go cannot remove a directory tree in Wine 8
	w.fails(t, node.ExitUnreachable, "--api", n1.api, "status")
}

// startWine builds the programs and starts Wine. All of its processes are killed at the end of t.
func startWine(t *testing.T) wine {
	w := wine{dir: t.TempDir(), token: rand.Text()}
	for _, args := range [][]string{
		{"build", "-o", w.dir, "../../cmd/p2pnode", "../../docs/subscribe"},
		{"test", "-vet=off", "-c", "-o", w.dir, "../../bootstrap/errno"},
	} {
		_, err := runIn(".", "env", append([]string{"GOOS=windows", "GOARCH=amd64", "CGO_ENABLED=0", "go"}, args...)...)
		require.NoError(t, err)
	}
	prefix := filepath.Join(w.dir, "prefix")
	require.NoError(t, os.Mkdir(prefix, 0o700))
	require.NoError(t, writeFile(filepath.Join(w.dir, "token"), []byte(w.token)))
	w.env = testnet.Environment("WINEPREFIX="+prefix, "WINEDEBUG=-all", "P2PNODE_TESTNET_DIR=testnets", "P2PNODE_TOKEN_FILE=token",
		"WINEDLLOVERRIDES=mscoree,mshtml,winemenubuilder.exe=") // no downloads of Mono and Gecko, and no desktop entries
	server := func(flag string) error {
		cmd := exec.Command(wineServer, flag)
		cmd.Env = w.env
		return cmd.Run()
	}
	require.NoError(t, server("--persistent"))
	t.Cleanup(func() { _, _ = server("--kill"), server("--wait") })
	boot := w.command(inTime(t), "wineboot", "--init")
	boot.Env, boot.Stderr = append(boot.Environ(), "WINEDEBUG=-all,err+all"), os.Stderr
	require.NoError(t, boot.Run())

	// Go's runtime calls ProcessPrng, which Wine 8 lacks. This library forwards it to RtlGenRandom.
	const exports = "LIBRARY bcryptprimitives\nEXPORTS\nProcessPrng=advapi32.SystemFunction036\n"
	require.NoError(t, writeFile(filepath.Join(w.dir, "exports.def"), []byte(exports)))
	library := filepath.Join(prefix, "drive_c/windows/system32/bcryptprimitives.dll")
	_, err := runIn(w.dir, "x86_64-w64-mingw32-ld", "--dll", "--entry", "0", "-o", library, "exports.def")
	require.NoError(t, err)
	return w
}

// command runs a Windows program and its children without address randomization. Debian's Wine has no preloader to reserve
// the fixed addresses that it needs, so a process exits at once if Linux happens to place its heap there.
func (w wine) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "setarch", append([]string{"--addr-no-randomize", wineLoader, program}, args...)...)
	cmd.Dir, cmd.Env = w.dir, w.env
	return cmd
}

// run runs p2pnode. Its standard error goes to a file, because Wine passes that descriptor on to the nodes of a testnet.
func (w wine) run(t *testing.T, args ...string) (stdout, stderr string, exit int) {
	t.Helper()
	file, err := os.CreateTemp(w.dir, "stderr")
	require.NoError(t, err)
	defer file.Close()
	cmd := w.command(inTime(t), "p2pnode.exe", args...)
	cmd.Stderr, cmd.WaitDelay = file, soon
	out, err := cmd.Output()
	exit = exitCode(t, err)
	messages, err := os.ReadFile(file.Name())
	require.NoError(t, err)
	return strings.TrimSpace(string(out)), string(messages), exit
}

// succeeds runs p2pnode and returns its standard output.
func (w wine) succeeds(t *testing.T, args ...string) string {
	t.Helper()
	stdout, stderr, exit := w.run(t, args...)
	require.Zero(t, exit, "%v: %s", args, stderr)
	return stdout
}

// fails runs p2pnode, requires the exit code, and returns its standard error.
func (w wine) fails(t *testing.T, want int, args ...string) string {
	t.Helper()
	_, stderr, exit := w.run(t, args...)
	require.Equal(t, want, exit, "%v: %s", args, stderr)
	return stderr
}

// wineNode is the home of a node in Wine.
type wineNode struct {
	w    wine
	home string // relative to the working directory
	port int
	api  string
}

func (w wine) newNode(t *testing.T, home string) wineNode {
	n := wineNode{w: w, home: home, port: porttest.Reserve(t), api: fmt.Sprint("tcp://127.0.0.1:", porttest.Reserve(t))}
	dir := filepath.Join(w.dir, home)
	require.NoError(t, os.MkdirAll(dir, 0o700))
	config := fmt.Appendf(nil, "[network]\nlisten_strict = false\n[api]\nlisten = %q\ntoken_file = 'tokens'\n", n.api)
	require.NoError(t, writeFile(filepath.Join(dir, "config.toml"), config))
	require.NoError(t, writeFile(filepath.Join(dir, "tokens"), fmt.Appendf(nil, "test:admin:%x\n", sha256.Sum256([]byte(w.token)))))
	return n
}

// start runs the node until it is ready, and returns a function that kills it.
func (n wineNode) start(t *testing.T, flags ...string) (kill func()) {
	args := []string{"run", "--home", n.home, "--name", n.home, "--profile", "local", "--listen", testnet.PlannedNode{Port: n.port}.TCPAddress()}
	cmd := n.w.command(t.Context(), "p2pnode.exe", append(args, flags...)...)
	cmd.Stderr = t.Output()
	kill = startKillable(t, cmd)
	n.ask(t, "wait", "ready")
	return kill
}

// ask runs a command that must succeed against the node.
func (n wineNode) ask(t *testing.T, args ...string) string {
	t.Helper()
	return n.w.succeeds(t, append([]string{"--api", n.api, "--timeout", soon.String()}, args...)...)
}

// startKillable starts cmd, and returns a function that kills it and waits for it. That also happens at the end of t.
func startKillable(t *testing.T, cmd *exec.Cmd) (kill func()) {
	require.NoError(t, cmd.Start())
	kill = func() { _, _ = cmd.Process.Kill(), cmd.Wait() }
	t.Cleanup(kill)
	return kill
}

// inTime returns a context that ends only if a program hangs.
func inTime(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*soon)
	t.Cleanup(cancel)
	return ctx
}

func awaitLine(t *testing.T, lines *bufio.Scanner, want string) {
	t.Helper()
	for lines.Scan() {
		if lines.Text() == want {
			return
		}
	}
	t.Fatalf("the output ended without the line %s", want)
}
