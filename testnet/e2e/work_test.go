package e2e

import (
	"context"
	"encoding/json"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

// The header of Bitcoin's first block without its nonce, and its known nonce and hash.
const (
	genesis      = "0100000000000000000000000000000000000000000000000000000000000000000000003ba3edfd7a7b12b27ac72c3e67768f617fc81bc3888a51323a9fb8aa4b1e5e4a29ab5f49ffff001d"
	genesisNonce = 2083236893
	genesisHash  = "000000000019d6689c085ae165831e934ff763ae46a2a6c172b3f1b60a8ce26f"
)

// result is the last line of `work submit --wait --json`.
type result struct {
	Type  string
	State string
	Found []struct{ Nonce, Hash string }
	Done  string
	Total string
}

func lastLine(t *testing.T, out string) result {
	t.Helper()
	lines := strings.Split(strings.TrimSpace(out), "\n")
	var r result
	require.NoError(t, json.Unmarshal([]byte(lines[len(lines)-1]), &r), out)
	require.Equal(t, "result", r.Type)
	return r
}

func TestGenesisNonceIsFound(t *testing.T) {
	t.Parallel()
	n := up(t, 5)
	out, code := n.run("n2", " "+genesis+"\n", "work", "submit", "--algo", "sha256d", "--payload", "-",
		"--range", "2080000000:2090000000", "--wait", "--json")
	require.Zero(t, code, out)
	r := lastLine(t, out)
	require.Equal(t, "done", r.State)
	require.Len(t, r.Found, 1)
	require.Equal(t, "2083236893", r.Found[0].Nonce)
	require.Equal(t, genesisHash, r.Found[0].Hash)

	// The range after the nonce has no result.
	out, code = n.run("n2", "", "work", "submit", "--algo", "sha256d", "--payload", genesis,
		"--range", "2083236894:2083300000", "--wait", "--json")
	require.Equal(t, node.ExitNotFound, code, out)
	r = lastLine(t, out)
	require.Empty(t, r.Found)
	require.Equal(t, r.Total, r.Done)
}

// Two of five workers are killed during a job, and the others take over their unfinished cells.
func TestWorkOfKilledWorkersIsTakenOver(t *testing.T) {
	t.Parallel()
	n := up(t, 5)
	c := n.client("n1")
	ctx := n.within(5 * time.Minute)
	var job api.Job
	for size := uint64(1 << 27); ; size *= 2 { // until the job outlasts the kills, whatever the speed of the workers
		start := genesisNonce - min(size-size/8, genesisNonce)
		require.LessOrEqual(t, start+size, uint64(1<<32), "even the largest job ended before two workers were killed")
		var err error
		job, err = c.SubmitJob(ctx, api.JobSpec{
			Kind: "sha256d", Payload: genesis, Stop: "all", Range: api.Range{Start: api.Uint64(start), End: api.Uint64(start + size)},
		})
		require.NoError(t, err)
		victims := n.killTwoWorkers(ctx, c, job.ID)
		job, err = c.Job(ctx, job.ID)
		require.NoError(t, err)
		if len(victims) == 2 && !job.Ended() {
			break
		}
		for _, name := range victims {
			_, err := testnet.Restart(ctx, n.o, name)
			require.NoError(t, err)
		}
	}

	var last api.Job
	for j, err := range c.WatchJob(ctx, job.ID) {
		require.NoError(t, err)
		last = j
	}
	require.Equal(t, api.JobDone, last.State)
	require.Equal(t, job.Range.End-job.Range.Start, last.Done)
	require.Equal(t, last.Total, last.Done)
	require.Len(t, last.Found, 1)
	require.EqualValues(t, genesisNonce, last.Found[0].Nonce)
	require.Equal(t, genesisHash, last.Found[0].Hash)
}

// killTwoWorkers kills the first two nodes other than n1 that lease cells of a job of n1, or fewer if the job ends before that.
func (n testNet) killTwoWorkers(ctx context.Context, c *api.Client, job string) (victims []string) {
	n.t.Helper()
	for e, err := range c.WatchState(ctx, api.WatchOptions{Prefix: path.Join("work", job), Initial: true}) {
		require.NoError(n.t, err)
		if e.Kind != api.EventPut {
			continue
		}
		name, part := n.name(e.Value.Owner), path.Base(e.Value.Key)
		if part == "lease" && name != "n1" && !slices.Contains(victims, name) {
			victims = append(victims, name)
			_, err := testnet.Kill(ctx, n.o, name)
			require.NoError(n.t, err)
		}
		if len(victims) == 2 || part == "end" {
			break
		}
	}
	return victims
}

// oneThread is the configuration of a worker that needs more than a minute for all nonces, however many cores the machine has.
const oneThread = "[work]\nthreads = 1\n"

func TestWorkerThatGetsSIGTERMReleasesItsLeases(t *testing.T) {
	t.Parallel()
	n := up(t, 2)
	n.restartWithConfig("n1", "[work]\nenabled = false\n")
	n.restartWithConfig("n2", oneThread)
	c, ctx := n.client("n1"), n.within(time.Minute)
	job, err := c.SubmitJob(ctx, api.JobSpec{Kind: "sha256d", Payload: genesis, Stop: "all", Range: api.Range{End: 1 << 32}})
	require.NoError(t, err)
	leases := api.WatchOptions{Prefix: path.Join("work", job.ID, "lease"), Initial: true}
	for e, err := range c.WatchState(ctx, leases) {
		require.NoError(t, err)
		if e.Kind == api.EventPut && n.name(e.Value.Owner) == "n2" {
			break
		}
	}
	n.terminate("n2")
	n.everywhere(ctx, []string{"n1"}, "n2", "left", is("left"))
	for e, err := range c.WatchState(ctx, leases) {
		require.NoError(t, err)
		if e.Kind == api.EventSynced {
			break
		}
		require.NotEqual(t, "n2", n.name(e.Value.Owner), e.Value.Key)
	}
}

// name returns the name of the node with the given peer ID.
func (n testNet) name(id string) string {
	n.t.Helper()
	p, err := n.l.Load()
	require.NoError(n.t, err)
	for _, pn := range p.Nodes {
		if pn.ID == id {
			return pn.Name
		}
	}
	return ""
}
