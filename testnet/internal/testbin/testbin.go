// Package testbin provides tests with the p2pnode of this checkout and of each release. A package that uses it calls Main from its
// TestMain.
package testbin

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// Releases names the released versions, oldest first.
var Releases = []string{"0.1", "0.2", "0.3", "0.4", "0.5", "0.6", "0.7", "0.8", "0.9"}

// Latest is the newest release.
var Latest = Releases[len(Releases)-1]

// Commits holds the commit of each release.
var Commits = map[string]string{
	"0.1": "2aeff519628fb4254cedaae4ae0c50b8c535d97c",
	"0.2": "3474b71312e346456fe6f5260524102e0cc130ec",
	"0.3": "c51c75cc769f2e3a9f7c96bdf0d783723c481fc4",
	"0.4": "1e2383e415fb8aa7ccd5145c96397d3cb7afdb59",
	"0.5": "d4c10ea15cc561eca91c0e4cd9ae55882d24ba80",
	"0.6": "2c1f8dee3e251fd2a5e65cd7022baa8efd612492",
	"0.7": "10e4d7d5d73a0ab8ce93bc8eb5372edf72e8762d",
	"0.8": "c934b4c5c2cce9044a64ffc2ef34dede2f94f3d1",
	"0.9": "ac02a19c710a8536755496f99de2cbb922cd3d96",
}

const (
	// binaryEnv names a p2pnode that was built from this checkout without the race detector.
	binaryEnv = "P2PNODE_TEST_BINARY"
	// releasesEnv names a directory that keeps the binaries of the releases between runs.
	releasesEnv = "P2PNODE_TEST_RELEASES"
)

var (
	scratch string   // created and removed by Main
	made    sync.Map // by path: a func() error that creates the path once

	// building is held while a release is built. The releases share most packages, which concurrent builds would each compile.
	building sync.Mutex
)

// Main runs the tests, removes what they built, and returns the exit code. If the tests run under the race detector, so do the
// programs that they start, and a data race in one of them fails the run, even if the program was killed later.
func Main(m *testing.M) int {
	var err error
	if scratch, err = os.MkdirTemp("", "p2pnode-testbin-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(scratch)
	reportPrefix := filepath.Join(scratch, "race-report")
	os.Setenv("GORACE", os.Getenv("GORACE")+" atexit_sleep_ms=0 log_path="+reportPrefix)
	code := m.Run()
	reports, _ := filepath.Glob(reportPrefix + ".*") // the pattern is valid
	for _, file := range reports {
		report, _ := os.ReadFile(file) // the run fails either way
		fmt.Fprintf(os.Stderr, "FAIL: data race in a program that a test started:\n%s", report)
		code = 1
	}
	return code
}

// Raced reports whether this program was built with the race detector.
func Raced() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// Current returns the path of this checkout's p2pnode, which has the race detector if the test has it.
func Current(t testing.TB) string {
	t.Helper()
	if testing.Short() {
		t.Skip("starts processes of p2pnode")
	}
	if binary := os.Getenv(binaryEnv); binary != "" && !Raced() {
		return binary
	}
	return once(t, scratch, "p2pnode", func(binary string) error {
		return run(exec.Command("go", "build", fmt.Sprint("-race=", Raced()), "-o", binary, "github.com/p2pnode/p2pnode/cmd/p2pnode"))
	})
}

// Release returns the path of a released p2pnode. Only tests that make fixtures run one before Latest.
func Release(t testing.TB, version string) string {
	t.Helper()
	source, dir := Source(t, version), os.Getenv(releasesEnv)
	if dir == "" {
		dir = scratch
	}
	return once(t, dir, "p2pnode-"+version, func(binary string) error {
		if _, err := os.Stat(binary); err == nil {
			return nil
		}
		building.Lock()
		defer building.Unlock()
		// With -trimpath, the build cache works although the source is in a new directory.
		partial := fmt.Sprint(binary, ".", os.Getpid())
		build := exec.Command("go", "-C", source, "build", "-buildvcs=false", "-trimpath", "-o", partial, "./cmd/p2pnode")
		build.Env = append(os.Environ(), "CGO_ENABLED=0")
		if err := run(build); err != nil {
			return err
		}
		return os.Rename(partial, binary)
	})
}

// Source returns a directory with the source of a release. Tests must not change it.
func Source(t testing.TB, version string) string {
	t.Helper()
	if testing.Short() {
		t.Skip("needs release " + version)
	}
	require.Contains(t, Commits, version)
	return once(t, scratch, "source-"+version, func(source string) error {
		module, err := exec.Command("go", "env", "GOMOD").Output()
		if err != nil {
			return err
		}
		root, archive := filepath.Dir(strings.TrimSpace(string(module))), source+".tar"
		if err := run(exec.Command("git", "-C", root, "archive", "--prefix="+filepath.Base(source)+"/", "-o", archive, Commits[version])); err != nil {
			return fmt.Errorf("release %s is not available: this test needs git and a full clone "+
				"(in a shallow clone, run 'git fetch --unshallow'): %w", version, err)
		}
		return run(exec.Command("tar", "-C", scratch, "-xf", archive))
	})
}

// once returns the path of name in dir, which the first caller creates.
func once(t testing.TB, dir, name string, create func(path string) error) string {
	t.Helper()
	require.NotEmpty(t, scratch, "TestMain must call testbin.Main")
	path, err := filepath.Abs(filepath.Join(dir, name))
	require.NoError(t, err)
	first, _ := made.LoadOrStore(path, sync.OnceValue(func() error { return create(path) }))
	require.NoError(t, first.(func() error)())
	return path
}

func run(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
