package api_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
	"github.com/p2pnode/p2pnode/nonce"
)

// genesis is the header of Bitcoin's first block without its nonce.
const genesis = "0100000000000000000000000000000000000000000000000000000000000000000000003ba3edfd7a7b12b27ac72c3e67768f617fc81bc3888a51323a9fb8aa4b1e5e4a29ab5f49ffff001d"

func genesisJob() JobSpec {
	return JobSpec{Kind: "sha256d", Payload: genesis, Range: Range{2_080_000_000, 2_090_000_000}, Name: "genesis"}
}

// jobOf returns a job as a client receives it.
func jobOf(t *testing.T, p nonce.Progress) Job {
	t.Helper()
	p.State = nonce.Running
	j, _ := onWire[Job](t, "GET /v1/jobs/{id}", whitebox.JobOf(p))
	return j
}

func TestJobFromSubmissionToItsResult(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	spec := genesisJob()
	spec.Range = Range{2_083_230_000, 2_083_240_000}
	j, err := s.client.SubmitJob(t.Context(), spec)
	require.NoError(t, err)
	require.Equal(t, JobRunning, j.State)
	require.Equal(t, Uint64(10_000), j.Total)
	require.Equal(t, "first", j.Stop)
	require.Equal(t, "main", j.Topic)
	require.Equal(t, s.node.Info().ID.String(), j.Submitter)
	require.Empty(t, j.Found)
	st, err := s.client.Status(t.Context())
	require.NoError(t, err)
	require.Len(t, st.Work, 1)
	require.Equal(t, j.ID, st.Work[0].ID)

	watch := read(t, s.client.WatchJob(patiently(t), j.ID))
	require.Equal(t, JobRunning, watch.one().State, "there is no worker yet")
	worker := joinedNode(t, s.node, "n2", func(cfg *node.Config) { cfg.Work.Enabled, cfg.Work.Threads = true, 1 })
	for !j.Ended() {
		j = watch.one()
	}
	const hash = "000000000019d6689c085ae165831e934ff763ae46a2a6c172b3f1b60a8ce26f"
	require.Equal(t, []Found{{Nonce: 2083236893, Hash: hash, Worker: worker.Info().ID.String()}}, j.Found)
	_, err, ok := watch.next()
	require.False(t, ok, "the stream ends with the job: %v", err)

	raw := object(t, s.raw("GET", "/v1/jobs/"+j.ID, "").body)
	require.Equal(t, "2083236893", raw["found"].([]any)[0].(map[string]any)["nonce"])
	require.Equal(t, "10000", raw["total"])
	require.Equal(t, map[string]any{"start": "2083230000", "end": "2083240000"}, raw["range"])
	st, err = s.client.Status(t.Context())
	require.NoError(t, err)
	require.Empty(t, st.Work)
}

func TestSubmitRespondsWithJobLocation(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	body, err := json.Marshal(genesisJob())
	require.NoError(t, err)
	a := s.raw("POST", "/v1/jobs", string(body), "Content-Type", "application/json")
	require.Equal(t, http.StatusAccepted, a.status, a.body)
	require.Equal(t, "/v1/jobs/"+object(t, a.body)["id"].(string), a.header.Get("Location"))
	require.Equal(t, http.StatusOK, s.raw("GET", a.header.Get("Location"), "").status)
}

func TestRequestsWithOneIdempotencyKeyCreateOneJob(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	body, err := json.Marshal(genesisJob())
	require.NoError(t, err)
	submit := func(body, key string) answer { return s.raw("POST", "/v1/jobs", body, "Idempotency-Key", key) }

	ids := make([]any, 8)
	var group sync.WaitGroup
	for i := range ids {
		group.Go(func() { ids[i] = object(t, submit(string(body), "one").body)["id"] })
	}
	group.Wait()
	for _, id := range ids {
		require.Equal(t, ids[0], id)
	}
	other := strings.Replace(string(body), "2090000000", "2090000001", 1)
	require.NotEqual(t, ids[0], object(t, submit(other, "two").body)["id"])
	all, err := s.client.Jobs(t.Context())
	require.NoError(t, err)
	require.Len(t, all, 2)

	e := submit(other, "one").problem(t)
	require.Equal(t, "header.Idempotency-Key", e.Errors[0].Location)
}

func TestOldIdempotencyKeysAreForgotten(t *testing.T) {
	t.Parallel()
	inside, jobs := internals(t, idleNode), 0
	submit := func(key int) any {
		id, err := inside.SubmitOnce(fmt.Sprint(key), func() (nonce.JobID, error) {
			jobs++
			return nonce.JobID{byte(jobs), byte(jobs >> 8)}, nil
		})
		require.NoError(t, err)
		return id
	}
	var ids []any
	for key := range maxSubmissions + 1 {
		ids = append(ids, submit(key))
	}
	require.Equal(t, ids[maxSubmissions], submit(maxSubmissions), "the newest key is remembered")
	require.Equal(t, ids[1], submit(1), "so is the second oldest")
	require.NotEqual(t, ids[0], submit(0), "the oldest is forgotten")
}

func TestJobIsFoundByIDNameOrPrefix(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	spec := genesisJob()
	spec.Name = "alone"
	alone, err := s.client.SubmitJob(t.Context(), spec)
	require.NoError(t, err)
	spec.Name = "twin"
	for range 2 {
		spec.Range.End++ // equal jobs of the same millisecond would have the same ID
		_, err := s.client.SubmitJob(t.Context(), spec)
		require.NoError(t, err)
	}
	for _, name := range []string{alone.ID, "alone", alone.ID[:8]} {
		j, err := s.client.Job(t.Context(), name)
		require.NoError(t, err, name)
		require.Equal(t, alone.ID, j.ID)
	}
	for _, name := range []string{"none", strings.Repeat("0", 32), alone.ID[:3], "twin"} {
		_, err = s.client.Job(t.Context(), name)
		require.Equal(t, node.CodeUnknownJob, codeOf(t, err), name)
	}
	require.ErrorContains(t, err, "2 jobs")
	_, err = s.client.WithTopic("none").Jobs(t.Context())
	require.Equal(t, node.CodeUnknownTopic, codeOf(t, err))
}

func TestJobSummaryHasTheRateOfAllWorkersAndTheTimeLeft(t *testing.T) {
	t.Parallel()
	j := jobOf(t, nonce.Progress{Total: 10_000}).JobSummary
	require.Nil(t, j.NetworkRate)
	require.Nil(t, j.ETASeconds)
	j = jobOf(t, nonce.Progress{Total: 10_000, Done: 9000, NetworkRate: 500}).JobSummary
	require.InDelta(t, 500, *j.NetworkRate, 0)
	require.InDelta(t, 2, *j.ETASeconds, 0)
}

func TestOnlyItsSubmitterCancelsAJob(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	j, err := s.client.SubmitJob(t.Context(), genesisJob())
	require.NoError(t, err)
	canceled, err := s.client.CancelJob(t.Context(), "genesis")
	require.NoError(t, err)
	require.Equal(t, JobCanceled, canceled.State)
	canceled, err = s.client.CancelJob(t.Context(), j.ID)
	require.NoError(t, err, "what is over is as good as cancelled")
	require.Equal(t, JobCanceled, canceled.State)

	j, err = serve(t, joinedNode(t, s.node, "n2")).client.SubmitJob(t.Context(), genesisJob())
	require.NoError(t, err)
	await(t, "the job of n2 has arrived", func() bool {
		_, err := s.client.Job(t.Context(), j.ID)
		return err == nil
	})
	e := s.raw("POST", "/v1/jobs/"+j.ID+"/cancel", "").problem(t)
	require.Equal(t, node.CodeNotAllowed, e.Code)
	require.Equal(t, http.StatusForbidden, e.Status)
}

func TestInvalidJobErrorNamesTheFault(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	with := func(change func(*JobSpec)) JobSpec {
		spec := genesisJob()
		change(&spec)
		return spec
	}
	for name, c := range map[string]struct {
		spec JobSpec
		code string
	}{
		"empty range":      {with(func(j *JobSpec) { j.Range = Range{5, 5} }), node.CodeBadRange},
		"reversed range":   {with(func(j *JobSpec) { j.Range = Range{6, 5} }), node.CodeBadRange},
		"payload not hex":  {with(func(j *JobSpec) { j.Payload = "xyz" }), node.CodeBadHeader},
		"odd payload":      {with(func(j *JobSpec) { j.Payload = "123" }), node.CodeBadHeader},
		"short header":     {with(func(j *JobSpec) { j.Payload = genesis[:150] }), node.CodeBadHeader},
		"short target":     {with(func(j *JobSpec) { j.Target = "ff" }), node.CodeBadTarget},
		"zero target":      {with(func(j *JobSpec) { j.Target = strings.Repeat("0", 64) }), node.CodeBadTarget},
		"unknown stop":     {with(func(j *JobSpec) { j.Stop = "never" }), node.CodeValidation},
		"long name":        {with(func(j *JobSpec) { j.Name = strings.Repeat("n", 65) }), node.CodeValidation},
		"enormous payload": {with(func(j *JobSpec) { j.Payload = strings.Repeat("00", 1<<20) }), node.CodeValueTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := s.client.SubmitJob(t.Context(), c.spec)
			require.Equal(t, c.code, codeOf(t, err))
		})
	}
	for body, status := range map[string]int{
		"":    http.StatusBadRequest,
		"{":   http.StatusBadRequest,
		`{}`:  http.StatusUnprocessableEntity,
		`[1]`: http.StatusUnprocessableEntity,
		`{"kind":"sha256d","payload":"00","range":{"start":1,"end":"2"}}`:                      http.StatusUnprocessableEntity,
		`{"kind":"sha256d","payload":"00","range":{"start":"-1","end":"2"}}`:                   http.StatusUnprocessableEntity,
		`{"kind":"sha256d","payload":"00","range":{"start":"0","end":"18446744073709551616"}}`: http.StatusUnprocessableEntity,
		`{"kind":"sha256d","payload":"00","range":{"start":"0","end":"1"},"surprise":1}`:       http.StatusUnprocessableEntity,
	} {
		a := s.raw("POST", "/v1/jobs", body, "Content-Type", "application/json")
		require.Equal(t, status, a.status, "%s: %s", body, a.body)
		require.Equal(t, node.CodeValidation, a.problem(t).Code)
	}
	require.Equal(t, http.StatusUnsupportedMediaType,
		s.raw("POST", "/v1/jobs", "<job/>", "Content-Type", "application/xml").problem(t).Status)
}

func TestLargestRangeKeepsFullPrecision(t *testing.T) {
	t.Parallel()
	spec := genesisJob()
	spec.Range = Range{1<<53 + 1, 1<<64 - 1}
	spec.Chunk = 1<<63 + 1
	text, err := json.Marshal(spec)
	require.NoError(t, err)
	var received JobSpec
	require.NoError(t, json.Unmarshal(text, &received))
	job, err := whitebox.Definition(&received)
	require.NoError(t, err)
	j := jobOf(t, nonce.Progress{Range: job.Range, Cell: job.Cell})
	require.Equal(t, spec.Range, j.Range)
	require.Equal(t, spec.Chunk, j.Chunk)
}
