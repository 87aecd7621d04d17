package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

// cellScript returns a [[work.program]] that runs a shell script with the start of its cell in $start.
func cellScript(name, timeout, script string) string {
	return fmt.Sprintf(`
[[work.program]]
name = %q
timeout = %q
command = ["sh", "-c", '''
start=$(sed 's/.*"start":"\([0-9]*\)".*/\1/')
%s
''']
`, name, timeout, script)
}

// jobWhere polls a job until ok accepts it. Unlike a watch, it outlasts a state that a wrongly suspected worker causes for a moment.
func (n testNet) jobWhere(name, job, what string, ok func(api.Job) bool) (j api.Job) {
	n.t.Helper()
	c, ctx := n.client(name), n.within(4*soon)
	n.poll(ctx, what, func() (any, bool) {
		var err error
		j, err = c.Job(ctx, job)
		return j, err == nil && ok(j)
	})
	return j
}

func TestExecSweepIsVerifiedByTwoWorkers(t *testing.T) {
	t.Parallel()
	n := up(t, 3)
	sweep := filepath.Join(t.TempDir(), "sweep")
	built, err := command(t.Context(), "go", "build", "-o", sweep, "../../docs/sweep").CombinedOutput()
	require.NoError(t, err, string(built))
	for _, name := range []string{"n2", "n3"} {
		n.restartWithConfig(name, fmt.Sprintf(`
[[work.program]]
name = "seeds"
command = [%q, "sh", "-c", 'echo {} >>tried; case {} in *$(cat)) exit 3;; esac']
`, sweep))
	}
	n.cli("n1", "work", "submit", "--name", "seeds", "--program", "seeds", "--payload", "7", "--verify", "2", "--chunk", "5",
		"--range", "18446744073709551595:18446744073709551615")
	n.jobWhere("n1", "seeds", "the job to be done", func(j api.Job) bool { return j.State == api.JobDone })

	var end struct {
		Found []struct{ Nonce, Value string }
	}
	require.NoError(t, json.Unmarshal([]byte(n.cli("n1", "work", "watch", "seeds", "--json")), &end))
	require.Equal(t, "[{18446744073709551597 exit status 3} {18446744073709551607 exit status 3}]", fmt.Sprint(end.Found))
	require.Contains(t, n.cli("n1", "work", "show", "seeds"), `nonce 18446744073709551597  value "exit status 3"`)
	for _, name := range []string{"n2", "n3"} {
		tried, err := os.ReadFile(filepath.Join(n.l.Home(name), "tried"))
		require.NoError(t, err)
		for i := range uint64(20) {
			require.Contains(t, string(tried), fmt.Sprint(18446744073709551595+i), name)
		}
	}
}

func TestExecLimitsFailTheCell(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("waits for a timeout")
	}
	n := up(t, 1)
	n.restartWithConfig("n1", cellScript("slow", "1s", "sleep 600")+cellScript("loud", "10m", "yes")+cellScript("crash", "10m", "echo secret >&2; exit 3")+
		"private_stderr = true\n")
	for program, want := range map[string]string{"slow": "did not finish within 1s", "loud": "more than 64 KiB", "crash": "exit status 3"} {
		n.cli("n1", "work", "submit", "--name", program, "--program", program, "--range", "0:1", "--attempts", "1")
		j := n.jobWhere("n1", program, "the job to fail", func(j api.Job) bool { return j.State == api.JobFailed })
		require.Contains(t, j.Exec.Error, want)
		require.NotContains(t, j.Exec.Error+j.Exec.Stderr, "secret")
	}
}

func TestExecCancelKillsTheProcessGroup(t *testing.T) {
	t.Parallel()
	n := up(t, 1)
	n.restartWithConfig("n1", cellScript("sleep", "1h", "sleep 3600 & echo $! >child; wait"))
	n.cli("n1", "work", "submit", "--name", "sleep", "--program", "sleep", "--range", "0:1")
	var child string
	n.poll(n.within(2*soon), "the program to start", func() (any, bool) {
		text, err := os.ReadFile(filepath.Join(n.l.Home("n1"), "child"))
		child = strings.TrimSpace(string(text))
		return err, child != ""
	})
	n.cli("n1", "work", "cancel", "sleep", "--yes")
	n.poll(n.within(2*soon), "the program's child to end", func() (any, bool) {
		stat, err := os.ReadFile("/proc/" + child + "/stat")
		return string(stat), err != nil || strings.Contains(string(stat), ") Z ")
	})
}

// The first cell is never leased ahead, so each death counts. Package worker tests a cell that was.
func TestExecCellThatKillsItsNodeFails(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("restarts a node four times")
	}
	n := up(t, 1)
	n.restartWithConfig("n1", oneThread+cellScript("fatal", "1h", `
if [ "$start" = 0 ]; then echo run >>fatal; exec sleep 3600; fi
echo "{\"nonce\":$start}"`))
	n.cli("n1", "work", "submit", "--name", "fatal", "--program", "fatal", "--range", "0:5")
	runs := func() int {
		text, _ := os.ReadFile(filepath.Join(n.l.Home("n1"), "fatal"))
		return len(strings.Fields(string(text)))
	}
	for death := 1; death <= 3; death++ {
		n.poll(n.within(2*soon), "the fatal cell to run", func() (any, bool) { return runs(), runs() == death })
		_, err := testnet.Kill(t.Context(), n.o, "n1")
		require.NoError(t, err)
		_, err = testnet.Restart(t.Context(), n.o, "n1")
		require.NoError(t, err)
	}
	j := n.jobWhere("n1", "fatal", "the job to fail", func(j api.Job) bool { return j.State == api.JobFailed })
	require.Equal(t, []api.Range{{Start: 0, End: 1}}, j.Failed)
	require.Len(t, j.Found, 4)
	require.Equal(t, 3, runs())
}
