package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

// These benchmarks are of whole processes. docs/internals/testing.md says how to run them.

// BenchmarkUp measures the time from `testnet up` until all nodes have the same state.
func BenchmarkUp(b *testing.B) {
	for _, n := range []int{5, 20} {
		b.Run(strconv.Itoa(n), func(b *testing.B) {
			o := real(b)
			var took []time.Duration
			for b.Loop() {
				r, err := testnet.Up(b.Context(), o, n)
				require.NoError(b, err)
				took = append(took, r.Took)
				_, _, err = testnet.Down(b.Context(), o)
				require.NoError(b, err)
			}
			reportMedian(b, took)
		})
	}
}

// BenchmarkChangeVisible measures the time from a write through n1's API until watchers on all five nodes have received
// it.
func BenchmarkChangeVisible(b *testing.B) {
	const nodes = 5
	tn := up(b, nodes)
	arrived := make(chan string, nodes)
	for i := range nodes {
		c := tn.client(fmt.Sprintf("n%d", i+1))
		synced := make(chan struct{})
		go follow(b.Context(), c, synced, arrived)
		<-synced
	}
	writer := tn.client("n1")
	var took []time.Duration
	for b.Loop() {
		value := strconv.Itoa(len(took))
		began := time.Now()
		_, err := writer.Set(b.Context(), "bench", []byte(value), api.WriteOptions{})
		require.NoError(b, err)
		for seen := 0; seen < nodes; {
			select {
			case v := <-arrived:
				if v == value {
					seen++
				}
			case <-time.After(time.Minute):
				b.Fatalf("only %d of %d nodes saw change %s", seen, nodes, value)
			}
		}
		took = append(took, time.Since(began))
	}
	reportMedian(b, took)
}

// follow watches a node, and sends the value of every change to arrived.
func follow(ctx context.Context, c *api.Client, synced chan<- struct{}, arrived chan<- string) {
	for e, err := range c.WatchState(ctx, api.WatchOptions{Initial: true}) {
		switch {
		case err != nil:
			return
		case e.Kind == api.EventSynced:
			close(synced)
		case e.Kind == api.EventPut:
			arrived <- string(e.Value.Value)
		}
	}
}

// BenchmarkStart measures the time from exec of a new node until it listens and its API responds.
func BenchmarkStart(b *testing.B) {
	binary := currentBinary(b)
	var took []time.Duration
	for b.Loop() {
		took = append(took, startOnce(b, binary))
	}
	reportMedian(b, took)
}

func startOnce(b *testing.B, binary string) time.Duration {
	home := b.TempDir()
	paths, err := node.HomePaths(home)
	require.NoError(b, err)
	c, err := api.NewClient("unix:" + paths.Socket)
	require.NoError(b, err)
	defer c.Close()
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	cmd := command(ctx, binary, "run", "--home", home, "--profile", "local", "--network", "bench")
	defer cmd.Wait()
	defer cancel()
	began := time.Now()
	require.NoError(b, cmd.Start())
	for _, err = c.Livez(ctx); err != nil; _, err = c.Livez(ctx) { // poll, as a script would
		require.NoError(b, ctx.Err())
		runtime.Gosched()
	}
	return time.Since(began)
}

// BenchmarkHelp measures the run time of a command that contacts no node.
func BenchmarkHelp(b *testing.B) {
	binary := currentBinary(b)
	var took []time.Duration
	for b.Loop() {
		began := time.Now()
		require.NoError(b, exec.Command(binary, "--help").Run())
		took = append(took, time.Since(began))
	}
	reportMedian(b, took)
}

// reportMedian reports the median and the maximum instead of the mean, which a single slow run would distort.
func reportMedian(b *testing.B, took []time.Duration) {
	slices.Sort(took)
	ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	b.ReportMetric(ms(took[len(took)/2]), "ms-median")
	b.ReportMetric(ms(took[len(took)-1]), "ms-max")
	b.ReportMetric(0, "ns/op")
}

// clockTick is the unit of processor time in /proc on Linux.
const clockTick = time.Second / 100

// cpuTime returns the total CPU time that the nodes have used.
func cpuTime(b *testing.B, nodes []testnet.Node) time.Duration {
	b.Helper()
	var total time.Duration
	for _, n := range nodes {
		text := readProc(b, n.PID, "stat")
		// The second field, in brackets, may hold spaces; user and system time are fields 14 and 15.
		fields := strings.Fields(text[strings.LastIndexByte(text, ')')+1:])
		for _, f := range fields[11:13] {
			ticks, err := strconv.Atoi(f)
			require.NoError(b, err)
			total += time.Duration(ticks) * clockTick
		}
	}
	return total
}

func residentKiB(b testing.TB, pid int) int { return statusKiB(b, pid, "VmRSS:") }

// statusKiB returns a size from /proc/PID/status. name must end with a colon.
func statusKiB(b testing.TB, pid int, name string) int {
	b.Helper()
	needsProc(b)
	kib, err := readStatusKiB(pid, name)
	require.NoError(b, err)
	return kib
}

// readStatusKiB is statusKiB for goroutines other than the test's own.
func readStatusKiB(pid int, name string) (int, error) {
	status, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "status"))
	if err != nil {
		return 0, err
	}
	_, rest, found := strings.Cut(string(status), name)
	if !found {
		return 0, fmt.Errorf("the status of process %d has no field %q", pid, name)
	}
	return strconv.Atoi(strings.Fields(rest)[0])
}

func needsProc(t testing.TB) {
	if runtime.GOOS != "linux" {
		t.Skip("reads /proc")
	}
}

func readProc(b testing.TB, pid int, file string) string {
	b.Helper()
	needsProc(b)
	text, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), file))
	require.NoError(b, err)
	return string(text)
}

// report reports the median and the largest of all observers' times of all rounds.
func report(b *testing.B, what string, all []time.Duration) {
	b.Helper()
	require.NotEmpty(b, all, what)
	slices.Sort(all)
	ms := func(d time.Duration) float64 { return float64(d.Milliseconds()) }
	unit := "ms-" + strings.ReplaceAll(what, " ", "-")
	b.ReportMetric(ms(all[len(all)/2]), unit+"-median")
	b.ReportMetric(ms(all[len(all)-1]), unit+"-max")
	b.ReportMetric(0, "ns/op")
}
