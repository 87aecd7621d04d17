package testnet

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestTutorial runs every line of the tutorial's shell blocks as written. A line must succeed, and print what its comment promises.
func TestTutorial(t *testing.T) {
	t.Parallel()
	o := real(t)
	l, err := o.layout()
	require.NoError(t, err)
	n, dir := testNet{t, o, l}, t.TempDir()
	t.Cleanup(func() {
		if t.Failed() {
			n.dump()
		}
	})
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(readDoc(t, "tutorial.md"), -1)
	require.NotEmpty(t, blocks)
	// On a stalled machine these commands can reach their own deadline, or read before a write has arrived. They are safe to repeat.
	repeatable := regexp.MustCompile(` wait | --wait all| # prints: | testnet (up|restart|status)\b`)
	for _, block := range blocks {
		for line := range strings.Lines(block[1]) {
			line = strings.TrimSpace(line)
			_, promised, _ := strings.Cut(line, "# prints: ")
			ctx := n.within(3 * soon)
			n.poll(ctx, line, func() (any, bool) {
				cmd := command(ctx, "sh", "-c", line)
				var stderr bytes.Buffer
				cmd.Dir, cmd.Stderr = dir, &stderr
				cmd.Env = environment("P2PNODE_TESTNET_DIR="+l.root, "PATH="+filepath.Dir(o.Binary)+":"+os.Getenv("PATH"))
				out, err := cmd.Output()
				t.Logf("$ %s\n%s%s", line, out, &stderr)
				if !repeatable.MatchString(line) {
					require.NoError(t, err, line)
				}
				if err != nil && strings.Contains(line, " testnet up ") {
					_, _, err := Down(t.Context(), o)
					require.NoError(t, err)
				}
				printed := func(want string) bool { return strings.Contains(string(out), want) }
				return string(out), err == nil && slices.ContainsFunc(strings.Split(promised, " or "), printed)
			})
		}
	}
	requireNoProcess(t, o)
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left, "the tutorial leaves files behind")
}

// readDoc returns a file of the manual.
func readDoc(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "docs", name))
	require.NoError(t, err)
	return string(text)
}
