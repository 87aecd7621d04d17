package testnet

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// releaseCommit is the released version that this checkout must stay compatible with.
const releaseCommit = "2aeff519628fb4254cedaae4ae0c50b8c535d97c"

// releaseEnv names a p2pnode that was built from releaseCommit, which saves building it in every run.
const releaseEnv = "P2PNODE_TEST_RELEASED"

// releaseDir is removed by TestMain.
var releaseDir string

var extractRelease = sync.OnceValues(func() (string, error) {
	if _, err := runIn("..", "git", "cat-file", "-e", releaseCommit+"^{commit}"); err != nil {
		return "", fmt.Errorf("the released commit %.7s is not available: this test needs git and a full clone "+
			"(in a shallow clone, run 'git fetch --unshallow'): %w", releaseCommit, err)
	}
	var err error
	if releaseDir, err = os.MkdirTemp("", "p2pnode-release-"); err != nil {
		return "", err
	}
	archive := filepath.Join(releaseDir, "source.tar")
	if _, err := runIn("..", "git", "archive", "--prefix=source/", "-o", archive, releaseCommit); err != nil {
		return "", err
	}
	_, err = runIn(releaseDir, "tar", "-xf", archive)
	return filepath.Join(releaseDir, "source"), err
})

var buildRelease = sync.OnceValues(func() (string, error) {
	if binary := os.Getenv(releaseEnv); binary != "" {
		return filepath.Abs(binary)
	}
	source, err := extractRelease()
	if err != nil {
		return "", err
	}
	binary := filepath.Join(releaseDir, "p2pnode")
	_, err = runIn(source, "go", "build", "-buildvcs=false", "-o", binary, "./cmd/p2pnode")
	return binary, err
})

// releasedSource returns a directory with the source of the release. Tests must not change it.
func releasedSource(t testing.TB) string {
	t.Helper()
	if testing.Short() {
		t.Skip("needs the released commit")
	}
	source, err := extractRelease()
	require.NoError(t, err)
	return source
}

// releasedBinary returns the path of the released p2pnode. It is built once per test process.
func releasedBinary(t testing.TB) string {
	t.Helper()
	if testing.Short() {
		t.Skip("builds the released p2pnode")
	}
	binary, err := buildRelease()
	require.NoError(t, err)
	return binary
}

// currentBinary returns the path of the p2pnode of this checkout.
func currentBinary(t testing.TB) string {
	t.Helper()
	return real(t).Binary
}

// upMixed starts a testnet in which node nX runs binaries[X-1], and returns when all nodes agree. Later starts and commands use
// the p2pnode of this checkout, unless they go through using.
func upMixed(t testing.TB, binaries ...string) testNet {
	t.Helper()
	n, p := planNet(t, len(binaries))
	for i, binary := range binaries {
		c, err := n.using(binary).l.spawn(p.Nodes[i], n.l.bootstraps(p, i))
		require.NoError(t, err)
		p.Nodes[i].ID, err = c.ready(n.within(soon))
		require.NoError(t, err)
	}
	require.NoError(t, n.l.save(p))
	n.agree(n.within(soon))
	return n
}

// planNet creates the directories of a testnet and starts no node.
func planNet(t testing.TB, size int) (testNet, plan) {
	t.Helper()
	o := real(t)
	l, err := o.layout()
	require.NoError(t, err)
	p, err := l.prepare(t.Context(), size)
	require.NoError(t, err)
	n := testNet{t, o, l}
	t.Cleanup(func() {
		if t.Failed() {
			n.dump()
		}
	})
	return n, p
}

// using returns the same testnet with another binary for starting nodes and running commands, as in
// Restart(ctx, n.using(releasedBinary(t)).o, "n2").
func (n testNet) using(binary string) testNet {
	n.o.Binary, n.l.binary = binary, binary
	return n
}

// runIn runs a program in dir and returns its standard output. An error includes its standard error.
func runIn(dir, program string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, environment(), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return string(out), err
}

// cli runs a p2pnode command that must succeed against the named node, and returns its standard output.
func (n testNet) cli(name string, args ...string) string {
	n.t.Helper()
	out, err := runIn(n.l.home(name), n.l.binary, append([]string{"--home", n.l.home(name), "--timeout", soon.String()}, args...)...)
	require.NoError(n.t, err, out)
	return out
}
