package e2e

// This file builds the deb, unpacks it outside the checkout and uses it as its users would.

import (
	"crypto/sha256"
	"debug/elf"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

const (
	debVersion    = "1.2.3-rc.1"
	releaseScript = "../../cmd/p2pnode/packaging/release.sh"
)

// unpacked is a directory that holds the files of the deb.
type unpacked string

func (u unpacked) path(absolute string) string { return string(u) + absolute }

// command returns a command of the packaged program for a user who has no variables set but HOME.
func (u unpacked) command(home string, args ...string) *exec.Cmd {
	cmd := exec.Command(u.path("/usr/bin/p2pnode"), args...)
	cmd.Dir, cmd.Env = string(u), []string{"HOME=" + home, "P2PNODE_TESTNET_DIR=" + home}
	return cmd
}

// run runs a command that must succeed, and returns its standard output.
func (u unpacked) run(t *testing.T, home string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := u.command(home, append(args, "--timeout", (2*soon).String())...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s: %s%s", cmd, out, &stderr)
	return strings.TrimSpace(string(out))
}

// unit returns the words of one setting of the systemd unit, with its absolute paths moved into u.
func (u unpacked) unit(t *testing.T, key string) []string {
	text, err := os.ReadFile(u.path("/usr/lib/systemd/system/p2pnode.service"))
	require.NoError(t, err)
	_, value, found := strings.Cut(strings.ReplaceAll(string(text), "=/", "="+u.path("/")), "\n"+key+"=")
	require.True(t, found, "the unit has no %s", key)
	value, _, _ = strings.Cut(value, "\n")
	return strings.Fields(value)
}

// startNotifying starts a node with the profile local, and waits until it reports READY=1. It returns a function that
// sends SIGTERM and expects STOPPING=1 and a clean exit, as systemd does.
func startNotifying(t *testing.T, cmd *exec.Cmd) (stop func()) {
	socket := fmt.Sprintf("@p2pnode-test-%d-%d", os.Getpid(), time.Now().UnixNano())
	manager, err := net.ListenPacket("unixgram", socket)
	require.NoError(t, err)
	expect := func(state string) {
		require.NoError(t, manager.SetReadDeadline(time.Now().Add(soon)))
		b := make([]byte, 64)
		n, _, err := manager.ReadFrom(b)
		require.NoError(t, err)
		require.Equal(t, state, string(b[:n]))
	}
	cmd.Args, cmd.Env = append(cmd.Args, "--profile", "local"), append(cmd.Env, "NOTIFY_SOCKET="+socket)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		manager.Close()
	})
	expect("READY=1")
	return func() {
		require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		expect("STOPPING=1")
		require.NoError(t, cmd.Wait())
	}
}

func TestDeb(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("builds the deb")
	}
	need.Programs(t, "dpkg-deb")
	dist, u := t.TempDir(), unpacked(t.TempDir())
	_, err := runIn(".", releaseScript, "-v", debVersion, "-o", dist, "-f", "deb", "linux/"+runtime.GOARCH)
	require.NoError(t, err)
	deb := filepath.Join(dist, "p2pnode_"+debVersion+"_linux_"+runtime.GOARCH+".deb")
	_, err = runIn(dist, "dpkg-deb", "--raw-extract", deb, string(u))
	require.NoError(t, err)

	t.Run("contents", func(t *testing.T) { checkDebContents(t, deb, u) })
	t.Run("main job", func(t *testing.T) {
		home := t.TempDir()
		atEnd(t, testnet.Options{Dir: home})
		u.run(t, home, "testnet", "up", "-n", "5")
		u.run(t, home, "--node", "n1", "state", "set", "hello", "world", "--wait", "all")
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			out, _ := u.command(home, "--node", "n5", "state", "get", "hello").CombinedOutput()
			assert.Equal(c, "world\n", string(out))
		}, soon, 50*time.Millisecond)
		require.Contains(t, u.run(t, home, "--node", "n1", "work", "submit", "--algo", "sha256d", "--payload", genesis,
			"--range", "2083000000:2084000000", "--wait", "--json"), `"nonce":"2083236893"`)
	})
	t.Run("service", func(t *testing.T) { checkDebService(t, u) })
	t.Run("production page", func(t *testing.T) { checkProductionPage(t, deb) })
}

func checkDebContents(t *testing.T, deb string, u unpacked) {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		return string(text)
	}
	require.Equal(t, fmt.Sprintf("%x  %s\n", sha256.Sum256([]byte(read(deb))), filepath.Base(deb)),
		read(filepath.Join(filepath.Dir(deb), "SHA256SUMS")))
	require.Equal(t, debVersion, u.run(t, t.TempDir(), "version", "--quiet"))
	for path, want := range map[string]string{
		"/DEBIAN/control":   "Version: 1.2.3~rc.1\n", // sorts before 1.2.3
		"/DEBIAN/conffiles": "/etc/p2pnode/config.toml\n/etc/p2pnode/environment\n",
		"/usr/share/bash-completion/completions/p2pnode":    "complete -o default",
		"/usr/share/zsh/vendor-completions/_p2pnode":        "#compdef p2pnode",
		"/usr/share/fish/vendor_completions.d/p2pnode.fish": "complete -c p2pnode",
		"/usr/share/doc/p2pnode/THIRD_PARTY_LICENSES":       "==== github.com/libp2p/go-libp2p@",
	} {
		require.True(t, strings.Contains(read(u.path(path)), want), "%s lacks %q", path, want)
	}
	require.FileExists(t, u.path("/usr/share/man/man1/p2pnode-state-set.1.gz"))
	checkManualLinks(t, u.path("/usr/share/doc/p2pnode"))
	require.Equal(t, []string{"continue"}, u.unit(t, "OOMPolicy"))
	secrets, err := os.Stat(u.path("/etc/p2pnode/environment"))
	require.NoError(t, err)
	require.EqualValues(t, 0o600, secrets.Mode())
	for _, script := range []string{"postinst", "prerm", "postrm"} {
		_, err := runIn(string(u), "sh", "-n", "DEBIAN/"+script)
		require.NoError(t, err)
	}
	program, err := elf.Open(u.path("/usr/bin/p2pnode"))
	require.NoError(t, err)
	defer program.Close()
	require.Nil(t, program.Section(".symtab"), "the program is not stripped")
	require.Nil(t, program.Section(".interp"), "the program is not static")
}

// checkManualLinks requires that dir holds no Go test, and every document that one of its pages links to.
func checkManualLinks(t *testing.T, dir string) {
	require.FileExists(t, filepath.Join(dir, "README.md"))
	document := regexp.MustCompile(`\]\(([^:#)]+\.(?:md|png|svg|ya?ml|json|proto))[#)]`)
	require.NoError(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		assert.False(t, strings.HasSuffix(path, "_test.go"), "the package has %s", path)
		if err != nil || filepath.Ext(path) != ".md" {
			return err
		}
		page, err := os.ReadFile(path)
		for _, link := range document.FindAllStringSubmatch(string(page), -1) {
			assert.FileExists(t, filepath.Join(filepath.Dir(path), link[1]), "a link of %s", path)
		}
		return err
	}))
}

// initService runs init as the administrator, requires that the new files are the service's, and returns the peer ID.
func initService(t *testing.T, u unpacked, admin string) string {
	data, owner := u.path("/var/lib/p2pnode"), os.Geteuid()
	if nobody := 65534; os.Chown(data, nobody, nobody) == nil { // as root
		owner = nobody
		for _, dir := range []string{"/..", "/", "/var", "/var/lib"} {
			require.NoError(t, os.Chmod(u.path(dir), 0o755))
		}
	}
	replaced := u.run(t, admin, "init", "--quiet")
	require.Equal(t, replaced, u.run(t, admin, "init", "--quiet"))
	id := u.run(t, admin, "init", "--quiet", "--force")
	require.NotEqual(t, replaced, id)
	for _, name := range []string{"identity.key", "state.db", "LOCK"} {
		var file syscall.Stat_t
		require.NoError(t, syscall.Stat(filepath.Join(data, name), &file))
		require.EqualValues(t, owner, file.Uid, name)
	}
	own, err := os.ReadDir(admin)
	require.NoError(t, err)
	require.Empty(t, own, "init has created a second node")
	return id
}

// checkDebService runs the commands of the unit as systemd would, but without its user and sandbox.
func checkDebService(t *testing.T, u unpacked) {
	admin, user := t.TempDir(), t.TempDir()
	fails := func(home string, args ...string) string {
		out, err := u.command(home, args...).CombinedOutput()
		require.Error(t, err, "%s", out)
		return string(out)
	}
	fromUnit := func(key string) *exec.Cmd {
		words := u.unit(t, key)
		cmd := exec.Command(words[0], words[1:]...)
		cmd.Dir, cmd.Env = "/", u.unit(t, "Environment")
		return cmd
	}
	require.Contains(t, fails(admin, "status"), "address the system service", "its data directory cannot be read")
	require.NoError(t, os.MkdirAll(u.path("/var/lib/p2pnode"), 0o700)) // as the postinst script does
	require.Contains(t, fails(admin, "status"), "sudo systemctl start p2pnode")

	require.Equal(t, []string{"notify"}, u.unit(t, "Type"))
	id := initService(t, u, admin)
	stopService := startNotifying(t, fromUnit("ExecStart"))
	require.Equal(t, id, u.run(t, admin, "id"))
	require.Contains(t, u.run(t, admin, "id", "--addrs"), id)
	u.run(t, admin, "state", "set", "color", "teal")
	require.Contains(t, u.run(t, admin, "config", "show", "--origin"), u.path("/etc/p2pnode/config.toml"))
	out, err := fromUnit("ExecReload").CombinedOutput()
	require.NoError(t, err, "%s", out)

	// A user's node has its own files, and that user's commands then address it instead of the service.
	addr := strings.Fields(u.run(t, admin, "id", "--addrs"))[0]
	stopUser := startNotifying(t, u.command(user, "run", "--name", "second", "--bootstrap", addr))
	require.NotEqual(t, u.run(t, admin, "id"), u.run(t, user, "id"))
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		out, _ := u.command(user, "state", "get", "color").CombinedOutput()
		assert.Equal(c, "teal\n", string(out))
	}, soon, 50*time.Millisecond)
	stopUser()
	require.Contains(t, fails(user, "state", "set", "color", "red"), "no node is running", "a write must not fall back to the service")
	stopService()
}

func TestReleaseScriptRefusesBadArguments(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"linux/mips":          "unknown target 'linux/mips'",
		"-f zip":              "expected any of tar.gz,deb,rpm",
		"-f deb darwin/arm64": "there is no deb for darwin/arm64",
		"-v latest":           "expected a form such as 1.2.3",
	} {
		_, err := runIn(".", releaseScript, strings.Fields(args)...)
		require.ErrorContains(t, err, want)
	}
}
