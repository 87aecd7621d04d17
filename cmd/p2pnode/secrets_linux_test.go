package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProcessListShowsNoSecret(t *testing.T) {
	const childEnv, secret = "TEST_HIDES_ARGUMENTS", "s3cr3t-s3cr3t"
	args := []string{"--invite", "p2pinv1_" + secret, "--invite=a note\np2pinv1_" + secret + "\n" + secret, "p2papi_" + secret, "last"}
	if os.Getenv(childEnv) == "" {
		child := exec.Command("/proc/self/exe", append([]string{"-test.run=^" + t.Name() + "$", "--"}, args...)...)
		child.Env = append(os.Environ(), childEnv+"=1")
		out, err := child.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	hideSecretArguments()
	require.Equal(t, args, os.Args[len(os.Args)-len(args):])
	shown, err := os.ReadFile("/proc/self/cmdline")
	require.NoError(t, err)
	require.NotContains(t, string(shown), secret)
	require.True(t, strings.HasSuffix(string(shown), "xxx\x00last\x00"), "%q", shown)
}
