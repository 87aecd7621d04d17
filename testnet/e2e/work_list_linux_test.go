package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

// itemProgram returns the configuration of a worker with the program "p", which runs a shell script with its item in $1.
func itemProgram(threads int, script string) string {
	return fmt.Sprintf("[work]\nthreads = %d\n[[work.program]]\nname = 'p'\ninput = 'argument'\ncommand = ['sh', '-c', %q, 'sh']\n", threads, script)
}

// numberLines returns the numbers below n, one on each line, with at least the given number of digits.
func numberLines(n, digits int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "%0*d\n", digits, i)
	}
	return b.String()
}

func (n testNet) submitList(name string, spec api.JobSpec) string {
	n.t.Helper()
	spec.Kind, spec.Program = api.KindExec, "p"
	job, err := n.client(name).SubmitJob(n.within(soon), spec)
	require.NoError(n.t, err)
	return job.ID
}

// The deletion of either job's outputs fills the queue of a watch, so the pool misses that of the other job.
func TestListOutputsSurviveTheRetirementOfTheirWorker(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("replicates 9 MiB of outputs")
	}
	const items, digits = 76, 44_000
	n := up(t, 2)
	n.restartWithConfig("n2", itemProgram(2, fmt.Sprintf(`[ "$1" != 0 ] && printf '%%0%dd\n' "$1"`, digits)))
	var jobs []string
	for _, name := range []string{"a", "b"} {
		id := n.submitList("n1", api.JobSpec{Name: name, Input: numberLines(items, 1), Attempts: 100, BackoffSeconds: 3600})
		n.jobWhere("n1", id, "all items but the first", func(j api.Job) bool { return j.Done == items-1 })
		jobs = append(jobs, id)
	}
	n.terminate("n2")
	n.poll(n.within(2*soon), "n2 to be forgotten", func() (any, bool) {
		out, code := n.run("n1", "", "access", "forget", "n2", "--keep-keys")
		return out, code == 0
	})
	for _, id := range jobs {
		n.poll(n.within(2*soon), "the outcome record", func() (any, bool) {
			keys := n.cli("n1", "state", "ls", "work/"+id+"/outcome/0", "--json")
			return keys, strings.Contains(keys, `/outcome/0"`)
		})
	}
	n.restartWithConfig("n1", itemProgram(1, fmt.Sprintf(`echo "$1" >>ran; printf '%%0%dd\n' "$1"`, digits)))
	for _, id := range jobs {
		n.jobWhere("n1", id, "the job to be done", func(j api.Job) bool { return j.State == api.JobDone })
		require.True(t, numberLines(items, digits) == n.cli("n1", "work", "results", id), "the outputs differ")
	}
	ran, err := os.ReadFile(filepath.Join(n.l.Home("n1"), "ran"))
	require.NoError(t, err)
	require.Equal(t, "0\n0\n", string(ran))
}

func TestLargeListOfTenThousandItemsOnOneWorker(t *testing.T) {
	n := up(t, 1)
	n.restartWithConfig("n1", itemProgram(2, `echo "$1"`))
	items := numberLines(10_000, 100)
	id := n.submitList("n1", api.JobSpec{Input: items})
	n.jobWhere("n1", id, "the job to be done", func(j api.Job) bool { return j.State == api.JobDone })
	n.restart("n1")
	require.True(t, items == n.cli("n1", "work", "results", id), "the outputs differ")
}

// BenchmarkBatch reports the time from submitting a list to its last output, relative to GNU parallel with as many slots.
func BenchmarkBatch(b *testing.B) {
	need.Programs(b, "parallel")
	const sleep, itemsPerSlot = `sleep 0.1; echo "$1"`, 50
	loop := func(turns int) string {
		return fmt.Sprintf(`i=0; while [ $i -lt %d ]; do i=$((i+1)); done; echo "$1"`, turns)
	}
	began := time.Now()
	require.NoError(b, exec.Command("sh", "-c", loop(200_000)).Run())
	compute := loop(int(200_000 * 0.1 / time.Since(began).Seconds()))
	for _, c := range []struct {
		name, script     string
		workers, threads int
	}{{"compute", compute, 1, 2}, {"compute", compute, 2, 1}, {"sleep", sleep, 1, 2}, {"sleep", sleep, 4, 2}, {"sleep", sleep, 16, 1}} {
		b.Run(fmt.Sprintf("%s/%dx%d", c.name, c.workers, c.threads), func(b *testing.B) {
			n := up(b, c.workers)
			for _, name := range n.names() {
				require.NoError(b, os.WriteFile(filepath.Join(n.l.Home(name), "config.toml"), []byte(itemProgram(c.threads, c.script)), 0o600))
				n.cli(name, "reload")
			}
			items := numberLines(itemsPerSlot*c.workers*c.threads, 1)
			var ours, theirs time.Duration
			for b.Loop() {
				parallel := exec.Command("parallel", "--keep-order", "--quote", "--jobs", fmt.Sprint(c.workers*c.threads), "sh", "-c", c.script, "sh")
				parallel.Stdin, began = strings.NewReader(items), time.Now()
				want, err := parallel.Output()
				require.NoError(b, err)
				theirs, began = theirs+time.Since(began), time.Now()
				got, _ := n.run("n1", items, "work", "submit", "--program", "p", "--input", "-", "--wait", "--quiet")
				ours += time.Since(began)
				require.Equal(b, string(want), got)
			}
			b.ReportMetric(ours.Seconds()/theirs.Seconds(), "x-parallel")
			b.ReportMetric(ours.Seconds()/float64(b.N), "s")
			b.ReportMetric(0, "ns/op")
		})
	}
}
