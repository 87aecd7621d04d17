package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// buildApplication builds internal/application as another module that depends on this checkout.
func buildApplication(t *testing.T) string {
	dir := t.TempDir()
	root, err := filepath.Abs(checkoutRoot)
	require.NoError(t, err)
	require.NoError(t, os.CopyFS(dir, os.DirFS("../internal/application")))
	sums := readDoc(t, "../go.sum") // so that the build needs no checksum server
	require.NoError(t, os.WriteFile(filepath.Join(dir, "go.sum"), []byte(sums), 0o600))
	for _, args := range [][]string{
		{"mod", "init", "example.org/shop"},
		{"mod", "edit", "-require=github.com/p2pnode/p2pnode@v0.0.0", "-replace=github.com/p2pnode/p2pnode=" + root},
		{"build", "-mod=mod", "-o", "shop"},
	} {
		out, err := command(t.Context(), "go", append([]string{"-C", dir}, args...)...).CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	return filepath.Join(dir, "shop")
}

func TestApplicationSharesKeysAndKeepsItsOwnPeers(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("builds another module")
	}
	program := buildApplication(t)
	t.Run("open", func(t *testing.T) { runApplication(t, program, 3, false) })
	t.Run("private", func(t *testing.T) { runApplication(t, program, 3, true) })
}

func TestLargeNetworkWithAnApplication(t *testing.T) {
	if testing.Short() {
		t.Skip("starts 20 nodes")
	}
	program := buildApplication(t)
	t.Run("open", func(t *testing.T) { runApplication(t, program, 20, false) })
	t.Run("private", func(t *testing.T) { runApplication(t, program, 20, true) })
}

// runApplication runs the program beside a network in which one node has crashed.
func runApplication(t *testing.T, program string, nodes int, private bool) {
	const keys = 5000
	n, p := planNet(t, nodes)
	n.startWithFlags(p.Nodes[0], "--network", "shop", fmt.Sprint("--private=", private))
	addr := strings.Fields(n.cli("n1", "id", "--addrs"))[0]
	args, flags := []string{"shop", addr}, []string{"--bootstrap", addr}
	if private {
		token := strings.TrimSpace(n.cli("n1", "access", "invite", "--uses", fmt.Sprint(nodes)))
		args, flags = []string{token}, []string{"--invite", token}
	}
	for _, node := range p.Nodes[1:] {
		n.startWithFlags(node, append(flags, "--network", "shop")...)
	}
	var stock strings.Builder
	for i := range keys {
		fmt.Fprintf(&stock, "k%d=%d\n", i, i)
	}
	out, code := n.run("n2", stock.String(), "state", "apply", "-", "--prefix", "stock/")
	require.Zero(t, code, out)
	for _, name := range n.names() {
		n.sees(n.within(soon), name, "stock/k4999", "4999")
	}
	n.kill("n3")

	var output strings.Builder
	app := command(t.Context(), program, args...)
	app.Stdout, app.Stderr = &output, os.Stderr
	require.NoError(t, app.Start())
	for _, name := range n.names("n3") {
		n.poll(n.within(soon), name+" has the copies", func() (any, bool) {
			copies := strings.Count(n.cli(name, "state", "ls", "copy/"), "copy/k")
			return copies, copies == keys
		})
		n.sees(n.within(soon), name, "copy/k4321", "4321")
	}
	// A node would have disconnected a non-member within this time, during which there are rumors to overhear.
	for i := range 10 {
		n.set("n2", fmt.Sprint("more/", i), "x")
		time.Sleep(500 * time.Millisecond)
	}
	n.set("n2", "done", "yes")
	require.NoError(t, app.Wait())
	require.Equal(t, fmt.Sprintf("read=%d connected=true overheard=%t\n", keys, !private), output.String())
	n.set("n2", "after", "x")
}
