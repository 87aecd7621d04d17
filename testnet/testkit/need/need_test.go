package need

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

const childEnv = "NEED_TEST_CHILD"

func TestMissingProgramIsRecordedOrFails(t *testing.T) {
	if os.Getenv(childEnv) != "" {
		Programs(t, "no-such-program")
		panic("the test has continued")
	}
	skips := filepath.Join(t.TempDir(), "skips")
	run := func(ci string) (string, error) {
		child := exec.Command(os.Args[0], "-test.v", "-test.run", t.Name())
		child.Env = append(os.Environ(), childEnv+"=1", "CI="+ci, skipsEnv+"="+skips)
		out, err := child.CombinedOutput()
		return string(out), err
	}

	out, err := run("true")
	require.Error(t, err)
	require.Contains(t, out, "no-such-program is not on the PATH")

	out, err = run("")
	require.NoError(t, err, out)
	recorded, err := os.ReadFile(skips)
	require.NoError(t, err)
	require.Equal(t, t.Name()+": no-such-program is not on the PATH\n", string(recorded))
}
