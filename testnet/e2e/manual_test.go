package e2e

// This file runs the commands of the README and of the manual.

import (
	"bufio"
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet"
)

var (
	shellBlock = regexp.MustCompile("(?s)```sh\n(.*?)```")
	// On a stalled machine these commands can reach their own deadline, or read before a write has arrived. They are safe to repeat.
	repeatable = regexp.MustCompile(` wait | --wait all|prints: | query | topics leave | testnet (up|restart|status)\b`)
)

func TestREADME(t *testing.T) {
	t.Parallel()
	// The commands before this heading install the program and run these tests. The block for NATs needs several
	// machines, so it is marked "shell" and not run here.
	_, page, found := strings.Cut(readDoc(t, "../README.md"), "\n## Start a testnet, and write and watch keys\n")
	require.True(t, found)
	subscribe := filepath.Join(t.TempDir(), "subscribe")
	built, err := command(t.Context(), "go", "build", "-o", subscribe, "../../docs/subscribe").CombinedOutput()
	require.NoError(t, err, "%s", built)

	r := newReader(t)
	r.follow(strings.ReplaceAll(page, "go run ./docs/subscribe", subscribe))
	r.requireNothingLeft()
}

func TestTutorial(t *testing.T) {
	t.Parallel()
	r := newReader(t)
	r.follow(readDoc(t, "tutorial.md"))
	r.requireNothingLeft()
}

// TestGuide runs the pages whose commands need only a testnet.
func TestGuide(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a testnet for each page")
	}
	t.Parallel()
	for _, name := range []string{"keys", "batches", "history", "topics", "membership", "queries", "voters", "work"} {
		t.Run(name, func(t *testing.T) {
			newReader(t).follow(readDoc(t, name+".md"))
		})
	}
}

// reader types the commands of a page in an empty directory.
type reader struct {
	t          *testing.T
	net        testNet
	options    testnet.Options
	env        []string
	dir        string
	background []*exec.Cmd
}

func newReader(t *testing.T) *reader {
	o := real(t)
	l, err := o.Layout()
	require.NoError(t, err)
	r := &reader{t: t, net: testNet{t, o, l}, options: o, dir: t.TempDir()}
	r.env = testnet.Environment("P2PNODE_TESTNET_DIR="+l.Root, "PATH="+filepath.Dir(o.Binary)+":"+os.Getenv("PATH"))
	t.Cleanup(func() {
		for _, cmd := range r.background {
			_ = cmd.Wait() // the test's context has interrupted any that was still running
		}
		if t.Failed() {
			r.net.dump()
		}
	})
	return r
}

// follow runs every line of the page's shell blocks as written. A line must succeed, and print what its comment promises.
func (r *reader) follow(page string) {
	blocks := shellBlock.FindAllStringSubmatch(page, -1)
	require.NotEmpty(r.t, blocks)
	for _, block := range blocks {
		for line := range strings.Lines(block[1]) {
			line = strings.TrimSpace(line)
			_, promised, _ := strings.Cut(line, "prints: ")
			switch {
			case strings.HasSuffix(line, " &"):
				r.start(strings.TrimSuffix(line, " &"))
			case strings.Contains(line, "# until Ctrl-C"):
				r.interruptAfter(line, promised)
			default:
				r.run(line, promised)
			}
		}
	}
}

func (r *reader) shell(ctx context.Context, line string) *exec.Cmd {
	cmd := command(ctx, "sh", "-c", line)
	cmd.Dir, cmd.Env = r.dir, r.env
	return cmd
}

func (r *reader) start(line string) {
	cmd := r.shell(r.t.Context(), "exec "+line)
	cmd.Stdout, cmd.Stderr = r.t.Output(), r.t.Output()
	require.NoError(r.t, cmd.Start(), line)
	r.background = append(r.background, cmd)
}

// interruptAfter runs a command that does not end by itself, until it has printed promised.
func (r *reader) interruptAfter(line, promised string) {
	ctx, interrupt := context.WithCancel(r.net.within(3 * soon))
	defer interrupt()
	cmd := r.shell(ctx, "exec "+line)
	cmd.Stderr = r.t.Output()
	out, err := cmd.StdoutPipe()
	require.NoError(r.t, err)
	require.NoError(r.t, cmd.Start(), line)
	printed := false
	for lines := bufio.NewScanner(out); !printed && lines.Scan(); {
		printed = strings.Contains(lines.Text(), promised)
	}
	interrupt()
	_ = cmd.Wait() // it reports the interruption
	require.True(r.t, printed, line)
}

func (r *reader) run(line, promised string) {
	ctx := r.net.within(3 * soon)
	r.net.poll(ctx, line, func() (any, bool) {
		cmd := r.shell(ctx, line)
		var stderr bytes.Buffer
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		r.t.Logf("$ %s\n%s%s", line, out, &stderr)
		if !repeatable.MatchString(line) {
			require.NoError(r.t, err, line)
		}
		if err != nil && strings.Contains(line, " testnet up ") {
			_, _, err := testnet.Down(r.t.Context(), r.options)
			require.NoError(r.t, err)
		}
		printed := func(want string) bool { return strings.Contains(string(out), want) }
		return string(out), err == nil && slices.ContainsFunc(strings.Split(promised, " or "), printed)
	})
}

func (r *reader) requireNothingLeft() {
	for _, cmd := range r.background {
		require.NoError(r.t, cmd.Wait())
	}
	r.background = nil
	requireNoProcess(r.t, r.options)
	left, err := os.ReadDir(r.dir)
	require.NoError(r.t, err)
	require.Empty(r.t, left, "the page leaves files behind")
}

// readDoc returns a file of the manual.
func readDoc(t testing.TB, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(checkoutRoot, "docs", name))
	require.NoError(t, err)
	return string(text)
}
