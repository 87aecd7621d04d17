package e2e

// This file covers what release 0.8 began to store: the records of canceled jobs, sealed standard error, the network's name,
// and the hash of a limited token in the field of all others. The fixture is the only node of an open network:
//
//   - Its job slow was canceled after two of four cells, and its search long after a result.
//   - Its job upload has failed, with sealedText on standard error.
//   - cron.token is valid only for the service cron.

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

var canceledFixtures = filepath.Join(fixtureDir("0.8"), "canceled")

const sealedText = "only-for-the-submitter"

func (n testNet) jobIn(state, job string) api.Job {
	n.t.Helper()
	return n.jobWhere("n1", job, job+" to be "+state, func(j api.Job) bool { return j.State == state })
}

func TestMakeFixturesOfCanceledJobs(t *testing.T) {
	if *updateFixtures != "0.8" {
		t.Skip("run it with -update-fixtures 0.8")
	}
	n, p := planNet(t, 1)
	n = n.using(testbin.Release(t, "0.8"))
	save := func(name, text string) {
		require.NoError(t, writeFile(filepath.Join(n.l.Home("n1"), name), []byte(text)))
	}
	save("config.toml", oneThread+slowProgram+cellScript("upload", "10m", "echo "+sealedText+" >&2; exit 3"))
	n.startWithFlags(p.Nodes[0])
	save("cron.token", n.cli("n1", "token", "create", "cron", "--scope", "write", "--service", "cron"))

	n.cli("n1", "work", "submit", "--name", "upload", "--program", "upload", "--range", "0:1", "--attempts", "1")
	n.jobIn(api.JobFailed, "upload")
	n.cli("n1", "work", "submit", "--name", "slow", "--program", "slow", "--range", "0:4", "--chunk", "1")
	n.jobWhere("n1", "slow", "two cells to be done", func(j api.Job) bool { return j.Done == 2 })
	n.cli("n1", "work", "cancel", "slow", "--yes")
	n.cli("n1", "work", "submit", "--name", "long", "--payload", genesis, "--stop", "all", "--chunk", "1000000",
		"--range", "0:800000000", "--target", "000003"+strings.Repeat("f", 58))
	n.jobWhere("n1", "long", "a result", func(j api.Job) bool { return j.Done > 0 && len(j.Found) > 0 })
	n.cli("n1", "work", "cancel", "long", "--yes")
	job, err := json.Marshal(n.jobIn(api.JobCanceled, "long"))
	require.NoError(t, err)
	save("job.json", string(job))
	n.terminate("n1")
	n.pack(canceledFixtures, "n1")
}

func TestCompatFixtureOfCanceledJobsHasEveryRecord(t *testing.T) {
	home := t.TempDir()
	unpack(t, canceledFixtures, "n1", home)
	stored := storedRecords(t, home)
	for _, text := range []string{`"canceled":true`, `"sealed":`, "the job was cancelled"} {
		require.True(t, strings.Contains(stored, text), "no record has %s", text)
	}
	require.False(t, strings.Contains(stored, sealedText), "standard error is not sealed")
}

func TestCompatFixtureOfCanceledJobsKeepsTheirResults(t *testing.T) {
	t.Parallel()
	n := openPacked(t, canceledFixtures, 1)
	text, err := os.ReadFile(filepath.Join(n.l.Home("n1"), "job.json"))
	require.NoError(t, err)
	var saved api.Job
	require.NoError(t, json.Unmarshal(text, &saved))
	require.NotEmpty(t, saved.Found)
	require.NoError(t, writeFile(filepath.Join(n.l.Home("n1"), "go"), nil))
	n.startTogether([]string{"n1"})

	long := n.jobIn(api.JobCanceled, "long")
	require.Equal(t, saved.Done, long.Done)
	require.Len(t, long.Found, len(saved.Found))
	require.Empty(t, long.Failed)
	require.Contains(t, n.jobIn(api.JobFailed, "upload").Exec.Stderr, sealedText)

	slow := n.jobIn(api.JobCanceled, "slow")
	require.Len(t, slow.Found, 2)
	require.Empty(t, slow.Failed)
	require.Empty(t, slow.Exec.Error)
	n.cli("n1", "work", "retry", "slow")
	require.Len(t, n.jobIn(api.JobDone, "slow").Found, 4)
	require.ElementsMatch(t, []string{"0", "1", "2", "3"}, n.awaitLine("ran", "0"), "each cell runs once")
}

func TestCompatFixtureOfCanceledJobsKeepsTheNetworkAndTokenLimits(t *testing.T) {
	t.Parallel()
	n := openPacked(t, canceledFixtures, 1)
	home := n.l.Home("n1")
	unnamed := command(t.Context(), n.l.Binary, "run", "--home", home, "--profile", "local", "--listen", "/ip4/127.0.0.1/tcp/0")
	unnamed.Env = testnet.Environment()
	require.NoError(t, unnamed.Start())
	t.Cleanup(func() { _ = unnamed.Wait() }) // the end of the test interrupts it
	n.poll(n.within(soon), "the remembered network", func() (any, bool) {
		out, _ := n.run("n1", "", "status")
		return out, strings.Contains(out, n.l.Network())
	})
	n.cli("n1", "wait", "ready")
	for line, want := range map[string]int{
		"service register cron --port 80": 0,
		"state set app/color red":         node.ExitRefused,
	} {
		cmd := command(n.within(soon), n.l.Binary, append([]string{"--home", home}, strings.Fields(line)...)...)
		cmd.Env = testnet.Environment("P2PNODE_TOKEN_FILE=" + filepath.Join(home, "cron.token"))
		require.Equal(t, want, exitCode(t, cmd.Run()), line)
	}
}
