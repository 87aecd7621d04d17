// Package need only supports tests. It ends a test that lacks a program or a privilege, and makes sure that this is noticed.
//
// Not a supported API: it may change in any release.
package need

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// skipsEnv names a file to which each test that lacks something adds a line. .ci/test reports the step as skipped if it has any.
const skipsEnv = "P2PNODE_TEST_SKIPS"

// Programs calls Missing unless all the named programs are on the PATH.
func Programs(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			Missing(t, "%s is not on the PATH", name)
		}
	}
}

// Missing skips the test for the given reason. With CI=true it fails the test instead, except with -short, which needs only Go.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	reason := fmt.Sprintf(format, args...)
	switch {
	case testing.Short():
	case os.Getenv("CI") == "true":
		t.Fatalf("%s; with CI=true, no test is skipped for that", reason)
	case os.Getenv(skipsEnv) != "":
		skips, err := os.OpenFile(os.Getenv(skipsEnv), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
		require.NoError(t, err)
		defer skips.Close()
		_, err = fmt.Fprintf(skips, "%s: %s\n", t.Name(), reason)
		require.NoError(t, err)
	}
	t.Skip(reason)
}
