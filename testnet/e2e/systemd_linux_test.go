package e2e

// This file runs the packaged unit under a real systemd, in a container without a network.

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

const systemdProgram = "/usr/lib/systemd/systemd"

// bootSystemd starts the container "machine", and returns its root directory. The container borrows this machine's systemd and
// libraries read-only, and knows no unit but ours and two empty targets.
func bootSystemd(t *testing.T, e *engine) (root string) {
	root = filepath.Join(e.dir, "root")
	read := func(path string) string {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		return string(text)
	}
	const units, emptyTarget = "etc/systemd/system/", "[Unit]\nDefaultDependencies=no\n"
	for path, text := range map[string]string{
		"usr/bin/p2pnode":         read(e.program),
		"usr/bin/systemctl":       read("/usr/bin/systemctl"),
		"etc/passwd":              "root:x:0:0::/:/\np2pnode:x:900:900::/var/lib/p2pnode:/\n",
		"etc/group":               "root:x:0:\np2pnode:x:900:\n",
		"etc/machine-id":          strings.Repeat("12", 16) + "\n",
		"etc/p2pnode/config.toml": "profile = \"local\"\n",
		"var/log/p2pnode":         "",
		"var/tmp/.keep":           "",
		units + "default.target":  emptyTarget,
		units + "sysinit.target":  emptyTarget,
		units + "p2pnode.service": read("../../cmd/p2pnode/packaging/p2pnode.service"),

		units + "p2pnode.service.d/test.conf": "[Service]\nWatchdogSec=10s\nStandardOutput=append:/var/log/p2pnode\n",
	} {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(root, path)), 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(root, path), []byte(text), 0o755))
	}
	args := strings.Fields("run --detach --tty --name machine --network none --systemd always --env SYSTEMD_UNIT_PATH=/" + units +
		" --env SYSTEMD_GENERATOR_PATH=/none --cap-add SYS_ADMIN") // the unit's sandbox needs mount namespaces
	for _, lib := range []string{"lib", "lib64"} {
		if _, err := os.Stat("/usr/" + lib); err == nil {
			require.NoError(t, os.Symlink("usr/"+lib, filepath.Join(root, lib)))
			args = append(args, "--volume", "/usr/"+lib+":/usr/"+lib+":ro")
		}
	}
	e.run("podman", append(args, "--rootfs", root, systemdProgram)...)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(read(filepath.Join(root, "var/log/p2pnode")))
		}
	})
	return root
}

func TestUnitUnderSystemd(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat(systemdProgram); err != nil {
		need.Missing(t, "%v", err)
	}
	e := newEngine(t, 1)
	root := bootSystemd(t, e)
	inside := func(words string) []string { return append([]string{"exec", "machine"}, strings.Fields(words)...) }
	run := func(words string) string { return strings.TrimSpace(e.run("podman", inside(words)...)) }
	await := func(property, pattern string) {
		t.Helper()
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			out, _ := e.try("podman", inside("systemctl show p2pnode --value --property "+property)...)
			assert.Regexp(c, "^"+pattern+"$", strings.TrimSpace(out))
		}, 2*soon, 500*time.Millisecond, property)
	}
	data, config := filepath.Join(root, "var/lib/p2pnode"), filepath.Join(root, "etc/p2pnode")
	await("LoadState", "loaded")

	e.write(config, "environment", "P2PNODE_NETWORK_PRIVATE=true\n")
	run("systemctl start p2pnode")
	run("p2pnode state set color teal")
	run("p2pnode backup /net.backup")
	run("systemctl reload p2pnode")
	require.Regexp(t, `network.private +true +env `, run("p2pnode config show --origin"))
	e.run("podman", "exec", "--detach", "machine", "p2pnode", "--home", "/other", "run", "--profile", "local", "--private")
	run("p2pnode --home /other --timeout 1m wait ready")
	expired := run("p2pnode --home /other access invite --expires 1s")

	// The watchdog leaves a healthy node alone, and restarts one that hangs.
	started := run("systemctl show p2pnode --value --property WatchdogTimestampMonotonic")
	require.Eventually(t, func() bool {
		out, err := e.try("podman", inside("systemctl show p2pnode --value --property WatchdogTimestampMonotonic")...)
		return err == nil && strings.TrimSpace(out) != started
	}, soon, 500*time.Millisecond)
	await("NRestarts", "0")
	run("systemctl kill --signal STOP p2pnode")
	await("NRestarts", "1")
	await("SubState", "running")
	require.Equal(t, "teal", run("p2pnode state get color"))

	// An authority that has only its key starts, so that it can be restored.
	run("systemctl stop p2pnode")
	require.NoError(t, os.Remove(filepath.Join(data, "state.db")))
	run("systemctl start p2pnode")
	await("StatusText", "waiting for its lost access list.*")
	run("p2pnode restore /net.backup")
	await("StatusText", "")
	require.Equal(t, "teal", run("p2pnode state get color"))

	// A refused invite is final.
	run("systemctl stop p2pnode")
	require.NoError(t, os.RemoveAll(data))
	e.write(config, "environment", "P2PNODE_INVITE="+expired+"\n")
	_, _ = e.try("podman", inside("systemctl start p2pnode")...) // the node may be ready before it is refused
	await("ActiveState", "failed")
	await("ExecMainStatus", "6")
	await("NRestarts", "0")
}
