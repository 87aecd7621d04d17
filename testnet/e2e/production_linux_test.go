package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
)

// checkProductionPage runs the shell blocks of docs/production.md as one script, with the stand-ins of testdata/machines.sh. Every
// command must succeed at its first attempt, and print what its comment promises.
func checkProductionPage(t *testing.T, deb string) {
	workstation, machines := t.TempDir(), t.TempDir()
	for name := range strings.FieldsSeq("a b c d e f x y z") {
		dir := filepath.Join(machines, name)
		require.NoError(t, os.Mkdir(dir, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "ports"), fmt.Appendln(nil, porttest.Reserve(t), porttest.Reserve(t)), 0o600))
		t.Cleanup(func() {
			if log, err := os.ReadFile(filepath.Join(dir, "log")); err == nil && t.Failed() {
				t.Logf("log of %s:\n%s", name, log)
			}
		})
	}
	code := map[string]string{} // by language
	for _, block := range regexp.MustCompile("(?s)```(\\w+)\n(.*?)```").FindAllStringSubmatch(readDoc(t, "production.md"), -1) {
		code[block[1]] += block[2]
	}
	require.NoError(t, os.WriteFile(filepath.Join(workstation, "shop.py"), []byte(code["python"]), 0o600))
	require.NoError(t, os.Symlink(deb, filepath.Join(workstation, "p2pnode.deb")))
	standIns, err := filepath.Abs("testdata/machines.sh")
	require.NoError(t, err)
	script := regexp.MustCompile(`# prints: (.*)`).ReplaceAllString(code["sh"], `| prints '$1'`)

	ctx, cancel := context.WithTimeout(t.Context(), 10*soon)
	defer cancel()
	cmd := command(ctx, "bash", "-euv", "-o", "pipefail", "-c", script+"for host in x y z; do ssh $host stop_service; done")
	cmd.Dir, cmd.Env = workstation, []string{"PATH=" + os.Getenv("PATH"), "MACHINES=" + machines, "BASH_ENV=" + standIns}
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = t.Output(), t.Output(), &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, cmd.Start())
	defer syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the nodes of a script that has failed
	require.NoError(t, cmd.Wait())
	require.FileExists(t, filepath.Join(workstation, "net.backup"))
}
