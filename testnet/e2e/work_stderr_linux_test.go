package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
)

// Node n1 is the only worker.
func TestStandardErrorReachesOnlyTheSubmitter(t *testing.T) {
	t.Parallel()
	const password = "only-on-the-worker"
	n := up(t, 3)
	n.restartWithConfig("n1", cellScript("upload", "10m", "echo "+password+" >&2; exit 3"))
	for submitter, readers := range map[string]map[string]bool{"n2": {"n1": true, "n2": true}, "n3": {"n1": true, "n3": true}} {
		job := "of-" + submitter
		n.cli(submitter, "work", "submit", "--name", job, "--program", "upload", "--range", "0:1", "--attempts", "1")
		for _, name := range n.names() {
			j := n.jobWhere(name, job, "the job to fail", func(j api.Job) bool { return j.State == api.JobFailed })
			require.Equal(t, 3, j.Exec.ExitStatus, name)
			if readers[name] {
				require.Contains(t, j.Exec.Stderr, password, "%s on %s", job, name)
			} else {
				require.Empty(t, j.Exec.Stderr, "%s on %s", job, name)
			}
		}
	}
}
