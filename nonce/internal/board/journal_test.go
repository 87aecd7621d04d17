package board

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/nonce"
)

const journalVector = `{"runs":[{"cell":"0","output":"aGkK"},{"cell":"1","error":"failed","exit":"2","stderr":"no"}]}`

// listBoard is a Board with one job that has a list, submitted by worker 9.
type listBoard struct {
	*Board
	job nonce.JobID
	now time.Time
}

func newListBoard(t require.TestingT, p nonce.Program, items ...string) listBoard {
	job := nonce.Job{Kind: "exec", Payload: p.Payload(), Items: items, Room: MaxRoom, Submitted: time.UnixMilli(1)}
	require.NoError(t, nonce.ExecKind{}.Complete(&job))
	b := listBoard{NewBoard(nonce.NewKinds(nonce.ExecKind{})), nonce.NewJobID(id(9), EncodeJob(&job)), job.Submitted}
	require.NoError(t, b.put(id(9), PartDefinition, 0, EncodeJob(&job)))
	return b
}

func (b listBoard) put(owner nonce.ID, part Part, page int, value []byte) error {
	_, err := b.Apply(owner, Key{Job: b.job, Part: part, Segment: page}.String(), value, b.now)
	return err
}

func TestListVectors(t *testing.T) {
	b := newListBoard(t, nonce.Program{Name: "sum", Verify: 1, Attempts: 5, Backoff: time.Second}, "a", "b")
	def, _, _ := b.Job(b.job)
	journal := encodeJournal(0, []Run{{Output: "hi\n"}, {Cell: 1, Failure: nonce.Failure{Cause: "failed", ExitStatus: 2, Stderr: "no"}}})
	require.Equal(t, journalVector, string(journal))
	protocol, err := os.ReadFile("../../../gossipstate/PROTOCOL.md")
	require.NoError(t, err)
	for _, vector := range []string{strings.TrimSpace(string(def.Payload)), string(EncodeList([]string{"a", "b"})[0]), journalVector} {
		require.True(t, strings.Contains(string(protocol), vector), "PROTOCOL.md lacks %s", vector)
	}
}

func TestFailedOutputVector(t *testing.T) {
	const vector = `{"runs":[{"cell":"0","output":"aGk=","error":"failed","cut":true}]}`
	want := []Run{{Failure: nonce.Failure{Cause: "failed", Stdout: "hi", StdoutCut: true}}}
	require.Equal(t, vector, string(encodeJournal(0, want)))
	_, runs, err := DecodeJournal([]byte(vector))
	require.NoError(t, err)
	require.Equal(t, want, runs)
	protocol, err := os.ReadFile("../../../gossipstate/PROTOCOL.md")
	require.NoError(t, err)
	require.True(t, strings.Contains(string(protocol), vector))
}

func TestLongFailedOutputsLeaveRoomForLaterFailures(t *testing.T) {
	const items = 100
	b := newListBoard(t, nonce.Program{Name: "p", Verify: 1, Attempts: 1}, make([]string, items)...)
	worst := nonce.Failure{ // control characters have the longest encoding
		Cause: strings.Repeat("<", MaxFailureText), Stderr: strings.Repeat("\x01", nonce.MaxStderr), Stdout: strings.Repeat("x", nonce.MaxItemOutput),
	}
	for cell := range uint64(items) {
		k, page, _ := b.Append(b.job, id(1), Run{Cell: cell, Failure: worst})
		require.NoError(t, b.put(id(1), PartJournal, k.Segment, page))
	}
	for n, page := range b.Outcome(b.job, false, nil, b.now) {
		require.NoError(t, b.put(id(9), PartOutcome, n, page))
	}
	for _, k := range b.Obsolete(b.job, id(1)) {
		require.NoError(t, b.put(id(1), PartJournal, k.Segment, nil))
	}
	outputs, _ := b.Outputs(b.job, 0, items, nil, b.now)
	require.Equal(t, worst.WithStdoutUpTo(MaxFailedOutput), outputs[0].Failure)
	require.Equal(t, worst.Brief(), outputs[items-1].Failure)
	require.Empty(t, outputs[0].Value)
}

func TestListRunsOnlyWithTheSubmittersOwnItems(t *testing.T) {
	b := newListBoard(t, nonce.Program{Name: "p", Verify: 1}, "a", "b")
	assign := func() []Cell { return b.Assign(b.job, id(1), []nonce.Worker{{ID: id(1)}}, b.now, 9) }
	require.NoError(t, b.put(id(2), PartInput, 0, EncodeList([]string{"a", "b"})[0]))
	require.NoError(t, b.put(id(9), PartInput, 0, EncodeList([]string{"a", "c"})[0]))
	require.Empty(t, assign())
	require.NoError(t, b.put(id(9), PartInput, 0, EncodeList([]string{"a", "b"})[0]))
	require.Len(t, assign(), 2)
}

func TestOutcomeStaysInForceWhileItIsReplaced(t *testing.T) {
	b := newListBoard(t, nonce.Program{Name: "p", Verify: 1, Attempts: 1}, "a", "b")
	require.NoError(t, b.put(id(1), PartJournal, 0, []byte(journalVector)))
	failed, retried := b.Outcome(b.job, false, nil, b.now), b.Retry(b.job, nil, b.now)
	for n, page := range failed {
		require.NoError(t, b.put(id(9), PartOutcome, n, page))
	}
	require.NoError(t, b.put(id(1), PartJournal, 0, nil))
	for n, want := range []nonce.State{nonce.Failed, nonce.Running} {
		require.NoError(t, b.put(id(9), PartOutcome, n, retried[n]))
		p, _ := b.Progress(b.job, nil, b.now)
		require.Equal(t, []any{want, uint64(1)}, []any{p.State, p.Done})
	}
}

func TestAppendedRunsCountLikeWholeJournals(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := nonce.Program{Name: "p", Verify: rapid.IntRange(1, 3).Draw(t, "verify")}
		stepwise, whole := newListBoard(t, p, "a", "b", "c"), newListBoard(t, p, "a", "b", "c")
		for range rapid.IntRange(1, 30).Draw(t, "runs") {
			w := nonce.ID{rapid.ByteRange(1, 4).Draw(t, "worker")}
			run := rapid.SampledFrom([]Run{{}, {Output: strings.Repeat("x", fullPage/2)}, {Failure: WorkerDied()}}).Draw(t, "run")
			run.Cell = rapid.Uint64Range(0, 3).Draw(t, "cell")
			k, page, _ := stepwise.Append(stepwise.job, w, run)
			require.NoError(t, stepwise.put(w, PartJournal, k.Segment, page))
			require.NoError(t, whole.put(w, PartJournal, k.Segment, page))
		}
		want, _ := whole.Outputs(whole.job, 0, 3, nil, whole.now)
		got, _ := stepwise.Outputs(whole.job, 0, 3, nil, whole.now)
		for i := range want {
			require.Equal(t, []any{want[i].State, want[i].Value}, []any{got[i].State, got[i].Value})
		}
		require.Equal(t, whole.Contributions(whole.job), stepwise.Contributions(whole.job))
	})
}

// Whatever a peer publishes, a job has one output for each item, and a node accepts its own record of the job.
func FuzzListRecords(f *testing.F) {
	f.Add([]byte(journalVector), []byte(`{"done":"1","partial":true}`), []byte(`{"worker":"`+strings.Repeat("0", 64)+`","runs":[{"cell":"1"}]}`))
	f.Add([]byte(`{"runs":[{"cell":"7"},{"cell":"0","error":"x","no_room":true}]}`), []byte(`{"done":"2"}`), []byte(`{"input":"YQ=="}`))
	f.Fuzz(func(t *testing.T, journal, head, page []byte) {
		b := newListBoard(t, nonce.Program{Name: "p", Verify: 1, Attempts: 1}, "a", "b")
		_, _, _ = b.put(id(1), PartJournal, 0, journal), b.put(id(1), PartOutcome, 0, head), b.put(id(1), PartOutcome, 1, page)
		outputs, _ := b.Outputs(b.job, 0, 9, nil, b.now)
		require.Len(t, outputs, 2)
		for n, page := range b.Outcome(b.job, true, nil, b.now) {
			require.NoError(t, b.put(id(2), PartOutcome, n, page))
		}
	})
}

func TestWorkerWithoutJournalCannotUseUpAllAttempts(t *testing.T) {
	b, workers := newListBoard(t, nonce.Program{Name: "p", Verify: 1}, "a"), []nonce.Worker{{ID: id(1)}, {ID: id(2)}}
	require.NoError(t, b.put(id(1), PartLease, 0, []byte(`{"failures":["0","0","0"]}`)))
	require.Equal(t, nonce.Failed, b.State(b.job, workers, b.now))
	require.NoError(t, b.put(id(2), PartStatus, 0, EncodeStatus(Status{Journal: true})))
	require.Equal(t, nonce.Running, b.State(b.job, workers, b.now))
}
