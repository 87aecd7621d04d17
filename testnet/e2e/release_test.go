package e2e

import (
	"bytes"
	"fmt"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

// eachRelease runs f as a parallel subtest for each released version, whose fixtures it may open.
func eachRelease(t *testing.T, f func(t *testing.T, version string)) {
	for _, version := range testbin.Releases {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			f(t, version)
		})
	}
}

// currentBinary returns the path of the p2pnode of this checkout.
func currentBinary(t testing.TB) string {
	t.Helper()
	return testbin.Current(t)
}

// latestBinary returns the path of the p2pnode of the latest release.
func latestBinary(t testing.TB) string {
	t.Helper()
	return testbin.Release(t, testbin.Latest)
}

// upMixed starts a testnet in which node nX runs binaries[X-1], and returns when all nodes agree. Later starts and commands use
// the p2pnode of this checkout, unless they go through using.
func upMixed(t testing.TB, binaries ...string) testNet {
	t.Helper()
	n, p := planNet(t, len(binaries))
	for i, binary := range binaries {
		c, err := n.using(binary).l.Spawn(p.Nodes[i], n.l.Bootstraps(p, i))
		require.NoError(t, err)
		p.Nodes[i].ID, err = c.Ready(n.within(soon))
		require.NoError(t, err)
	}
	require.NoError(t, n.l.Save(p))
	n.agree(n.within(soon))
	return n
}

// planNet creates the directories of a testnet and starts no node.
func planNet(t testing.TB, size int) (testNet, testnet.Plan) {
	t.Helper()
	o := real(t)
	l, err := o.Layout()
	require.NoError(t, err)
	p, err := l.Prepare(t.Context(), size)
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
// Restart(ctx, n.using(latestBinary(t)).o, "n2").
func (n testNet) using(binary string) testNet {
	n.o.Binary, n.l.Binary = binary, binary
	return n
}

// runIn runs a program in dir and returns its standard output. An error includes its standard error.
func runIn(dir, program string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, testnet.Environment(), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return string(out), err
}

// cli runs a p2pnode command that must succeed against the named node, and returns its standard output.
func (n testNet) cli(name string, args ...string) string {
	n.t.Helper()
	out, err := runIn(n.l.Home(name), n.l.Binary, append([]string{"--home", n.l.Home(name), "--timeout", soon.String()}, args...)...)
	require.NoError(n.t, err, out)
	return out
}
