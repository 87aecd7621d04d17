package api_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
	"github.com/p2pnode/p2pnode/nonce"
)

// reader reads the events of a stream one at a time.
type reader[T any] struct {
	t    *testing.T
	next func() (T, error, bool)
}

func read[T any](t *testing.T, seq iter.Seq2[T, error]) *reader[T] {
	next, stop := iter.Pull2(seq)
	t.Cleanup(stop)
	return &reader[T]{t, next}
}

func (r *reader[T]) one() T {
	r.t.Helper()
	v, err, ok := r.next()
	require.True(r.t, ok, "the stream has ended")
	require.NoError(r.t, err)
	return v
}

// short formats e for comparisons, for example as "put k=v".
func short(e Event) string {
	switch e.Kind {
	case EventPut:
		return fmt.Sprintf("put %s=%s", e.Value.Key, e.Value.Value)
	case EventDel:
		return "del " + e.Value.Key
	case EventLost:
		return fmt.Sprintf("lost %s=%s to %s", e.Old.Key, e.Old.Value, e.Value.Value)
	case EventGap:
		return fmt.Sprintf("gap %d-%d", e.Gap.From, e.Gap.To)
	}
	return e.Kind
}

func set(t *testing.T, c *Client, key, value string) {
	t.Helper()
	_, err := c.Set(t.Context(), key, []byte(value), WriteOptions{})
	require.NoError(t, err)
}

func TestWatchReportsOnlyNewChangesByDefault(t *testing.T) {
	t.Parallel()
	s := serve(t, newFakeNode())
	set(t, s.client, "old", "1")
	events := read(t, s.client.WatchState(t.Context(), WatchOptions{}))
	synced := events.one()
	require.Equal(t, EventSynced, synced.Kind)
	require.Equal(t, Uint64(1), synced.ID)

	set(t, s.client, "k", "1")
	e := events.one()
	require.Equal(t, "put k=1", short(e))
	require.Equal(t, Uint64(2), e.ID)
	require.Nil(t, e.Old)
	require.False(t, e.Remote)

	s.node.main().fromPeer(replica.Value{Key: "k", Owner: testPeer(2), Clock: 9, Value: []byte("theirs")})
	lost := events.one()
	require.Equal(t, "lost k=1 to theirs", short(lost))
	require.True(t, lost.Remote)
	require.Equal(t, "put k=theirs", short(events.one()))
	_, err := s.client.Delete(t.Context(), "old", WriteOptions{})
	require.NoError(t, err)
	deleted := events.one()
	require.Equal(t, "del old", short(deleted))
	require.Equal(t, "1", string(deleted.Old.Value))
	require.True(t, deleted.Value.Deleted)
}

func TestWatchWithInitialBeginsWithASnapshot(t *testing.T) {
	t.Parallel()
	s := serve(t, newFakeNode())
	for _, key := range []string{"app/a", "app/b", "else"} {
		set(t, s.client, key, "1")
	}
	events := read(t, s.client.WatchState(t.Context(), WatchOptions{Prefix: "app/", Initial: true}))
	require.Equal(t, "put app/a=1", short(events.one()))
	require.Equal(t, "put app/b=1", short(events.one()))
	require.Equal(t, EventSynced, events.one().Kind)
	set(t, s.client, "else", "2")
	set(t, s.client, "app/c", "2")
	require.Equal(t, "put app/c=2", short(events.one()))
}

func TestResumedWatchContinuesAfterItsLastEvent(t *testing.T) {
	t.Parallel()
	s := serve(t, newFakeNode())
	set(t, s.client, "a", "1")
	first := read(t, s.client.WatchState(t.Context(), WatchOptions{Initial: true}))
	require.Equal(t, "put a=1", short(first.one()))
	last := uint64(first.one().ID)
	require.Equal(t, uint64(1), last)
	set(t, s.client, "b", "1")
	set(t, s.client, "c", "1")

	events := read(t, s.client.WatchState(t.Context(), WatchOptions{Since: &last, Initial: true}))
	for i, want := range []string{EventSynced, "put b=1", "put c=1"} {
		e := events.one()
		require.Equal(t, want, short(e))
		require.Equal(t, Uint64(i+1), e.ID)
	}
	set(t, s.client, "d", "1")
	require.Equal(t, "put d=1", short(events.one()))
}

func TestWatchResumedTooLateGetsGapAndSnapshot(t *testing.T) {
	t.Parallel()
	s := serve(t, newFakeNode())
	var last uint64
	for i := range fakeMemory + 1 {
		set(t, s.client, fmt.Sprint(i), "1")
	}
	events := read(t, s.client.WatchState(t.Context(), WatchOptions{Since: &last}))
	for _, want := range []string{"gap 1-4", "put 0=1", "put 1=1", "put 2=1", "put 3=1", EventSynced} {
		require.Equal(t, want, short(events.one()))
	}
	set(t, s.client, "d", "1")
	require.Equal(t, "put d=1", short(events.one()))
}

func TestWatchResumedAfterNodeRestartGetsGap(t *testing.T) {
	t.Parallel()
	s := serve(t, newFakeNode())
	set(t, s.client, "a", "1")
	last := uint64(1000)
	events := read(t, s.client.WatchState(t.Context(), WatchOptions{Since: &last}))
	require.Equal(t, "gap 1-1", short(events.one()))
	require.Equal(t, "put a=1", short(events.one()))
	require.Equal(t, Uint64(1), events.one().ID, "its own numbers count again")
	set(t, s.client, "b", "1")
	require.Equal(t, Uint64(2), events.one().ID)
}

// This test reads the raw stream instead of using Client.
func TestWatchResumesFromLastEventIDHeader(t *testing.T) {
	t.Parallel()
	s := serve(t, newFakeNode())
	set(t, s.client, "a", "1")
	set(t, s.client, "a", "x<y")
	lines := s.lines("/v1/watch/state", "Last-Event-ID", "1", "Accept", eventStream)
	require.Equal(t, eventStream+"; charset=utf-8", lines.header.Get("Content-Type"))
	require.Equal(t, []string{"id: 1", "event: synced", "data: {}", ""}, lines.take(4))
	put := lines.take(4)
	require.Equal(t, []string{"id: 2", "event: put"}, put[:2])
	require.Contains(t, put[2], `"text":"x<y"`)

	lines = s.lines("/v1/watch/state", "Last-Event-ID", "99", "Accept", eventStream)
	require.Equal(t, []string{"event: gap", `data: {"from":"1","to":"2"}`, ""}, lines.take(3))
	require.Equal(t, "event: put", lines.take(3)[0])
	require.Equal(t, []string{"id: 2", "event: synced", "data: {}", ""}, lines.take(4))
}

func TestStreamAsNDJSON(t *testing.T) {
	t.Parallel()
	s := serve(t, newFakeNode())
	set(t, s.client, "a", "1")
	lines := s.lines("/v1/watch/state?initial=true", "Accept", ndjson)
	require.Equal(t, ndjson, lines.header.Get("Content-Type"))
	put := object(t, lines.take(1)[0])
	require.Equal(t, "put", put["event"])
	require.Equal(t, "a", put["data"].(map[string]any)["value"].(map[string]any)["key"])
	require.JSONEq(t, `{"event":"synced","id":"1","data":{}}`, lines.take(1)[0])
}

// wireLines reads a raw stream line by line.
type wireLines struct {
	t       *testing.T
	header  http.Header
	scanner *bufio.Scanner
}

func (s *served) lines(path string, header ...string) *wireLines {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, "http://localhost"+path, nil)
	require.NoError(s.t, err)
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := whitebox.ConnOf(s.client).HTTP.Do(req)
	require.NoError(s.t, err)
	require.Equal(s.t, http.StatusOK, resp.StatusCode)
	s.t.Cleanup(func() { resp.Body.Close() })
	return &wireLines{s.t, resp.Header, bufio.NewScanner(resp.Body)}
}

func (l *wireLines) take(n int) []string {
	l.t.Helper()
	var out []string
	for range n {
		require.True(l.t, l.scanner.Scan(), "the stream has ended")
		out = append(out, l.scanner.Text())
	}
	return out
}

func TestSlowReaderGetsGapAndFreshSnapshot(t *testing.T) {
	t.Parallel()
	s := serve(t, newFakeNode())
	events := read(t, s.client.WatchState(t.Context(), WatchOptions{}))
	require.Equal(t, EventSynced, events.one().Kind)
	topic := s.node.main()
	large := strings.Repeat("x", wire.MaxValue)
	written := 0
	for ; topic.drops() == 0; written++ { // until the socket's buffers and the reader's queue are full
		set(t, s.client, fmt.Sprintf("%04d", written), large)
	}
	set(t, s.client, "last", "1")
	seen := map[string]bool{}
	var e Event
	for e = events.one(); e.Kind == EventPut; e = events.one() {
		seen[e.Value.Key] = true
	}
	require.Equal(t, EventGap, e.Kind)
	require.Equal(t, Uint64(len(seen)+1), e.Gap.From)
	require.Equal(t, Uint64(written+1), e.Gap.To)
	clear(seen)
	for e = events.one(); e.Kind == EventPut; e = events.one() {
		seen[e.Value.Key] = true
	}
	require.Equal(t, EventSynced, e.Kind)
	require.Len(t, seen, written+1, "all there is")
	set(t, s.client, "after", "1")
	require.Equal(t, "put after=1", short(events.one()))
	text, err := s.client.Metrics(t.Context())
	require.NoError(t, err)
	require.Contains(t, string(text), "p2pnode_api_stream_gaps_total 1\n")
	require.Contains(t, string(text), "p2pnode_api_streams 1\n")
}

func TestErrorOfTheNodeEndsTheStream(t *testing.T) {
	t.Parallel()
	n := newFakeNode()
	s := serve(t, n)
	events := read(t, s.client.WatchMembers(t.Context()))
	go func() {
		n.transitions <- replica.Transition{
			ID: testPeer(2), Name: "n2", From: "alive", To: "suspect", Phi: 8.2, Accusers: []peer.ID{testPeer(3)},
			Timeout: 3200 * time.Millisecond, Reason: "no beat",
		}
		close(n.transitions)
	}()
	require.Equal(t, Transition{
		ID: testPeer(2).String(), Name: "n2", From: "alive", To: "suspect", Phi: 8.2, Accusers: []string{testPeer(3).String()},
		Timeout: 3.2, Reason: "no beat",
	}, events.one())
	_, err, ok := events.next()
	require.True(t, ok)
	require.Equal(t, node.CodeStopped, codeOf(t, err))
	_, _, ok = events.next()
	require.False(t, ok)
}

func TestSlowReaderOfMemberEventsGetsGap(t *testing.T) {
	t.Parallel()
	n := newFakeNode()
	s := serve(t, n)
	lines := s.lines("/v1/events", "Accept", eventStream)
	n.transitions <- replica.Transition{}
	require.Regexp(t, `^id: \d+\n\nid: \d+$`, strings.Join(lines.take(3), "\n"), "the starting point, and the ID of the gap")
	require.Equal(t, []string{"event: gap", `data: {"from":"0","to":"0"}`, ""}, lines.take(3))
}

func TestWatchOfUnknownTopicOrJobReturnsAnError(t *testing.T) {
	t.Parallel()
	s := serve(t, newFakeNode())
	for _, err := range s.client.WithTopic("none").WatchState(t.Context(), WatchOptions{}) {
		require.Equal(t, node.CodeUnknownTopic, codeOf(t, err))
	}
	for _, err := range s.client.WatchJob(t.Context(), "none") {
		require.Equal(t, node.CodeUnknownJob, codeOf(t, err))
	}
}

func TestStreamEndsWhenClientCancels(t *testing.T) {
	t.Parallel()
	s := serve(t, newFakeNode())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	n := 0
	for e, err := range s.client.WatchState(ctx, WatchOptions{}) {
		require.NoError(t, err, "when the context ends there is no error")
		require.Equal(t, EventSynced, e.Kind)
		n++
		cancel()
	}
	require.Equal(t, 1, n)
}

func TestHEADRequestForAStreamReturnsOnlyHeaders(t *testing.T) {
	t.Parallel()
	s := serve(t, newFakeNode())
	a := s.raw("HEAD", "/v1/watch/state", "")
	require.Equal(t, http.StatusOK, a.status)
	require.Equal(t, eventStream+"; charset=utf-8", a.header.Get("Content-Type"))
	require.Empty(t, a.body)
}

func TestStreamEndsWhenServerStops(t *testing.T) {
	t.Parallel()
	s := serve(t, newFakeNode())
	events := read(t, s.client.WatchState(t.Context(), WatchOptions{}))
	require.Equal(t, EventSynced, events.one().Kind)
	s.cancel()
	_, err, ok := events.next()
	require.True(t, ok)
	var unreachable *UnreachableError
	require.ErrorAs(t, err, &unreachable)
}

// recorder is an in-memory ResponseWriter for streams in virtual time.
type recorder struct {
	*httptest.ResponseRecorder
	mu    sync.Mutex
	times []time.Time // time of each flush
}

func (r *recorder) SetWriteDeadline(time.Time) error { return nil }

func (r *recorder) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ResponseRecorder.Write(b)
}

// text returns what has been written so far.
func (r *recorder) text() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.Body.String()
}

func (r *recorder) Flush() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.times = append(r.times, time.Now())
}

// inMemory serves a GET of path without a listener, until ctx is done.
func inMemory(t *testing.T, ctx context.Context, n Node, path string) (*recorder, <-chan struct{}) {
	t.Helper()
	server, err := New(n, config(t, "unix:none"))
	require.NoError(t, err)
	req := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+path, nil)
	rec := &recorder{ResponseRecorder: httptest.NewRecorder()}
	done := make(chan struct{})
	go func() { defer close(done); handlerOf(server).ServeHTTP(rec, req) }()
	return rec, done
}

func TestQuietStreamPingsEvery15Seconds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		n := newFakeNode()
		rec, done := inMemory(t, ctx, n, "/v1/watch/state")
		synctest.Sleep(10 * time.Second)
		_, err := n.main().Set(ctx, "k", []byte("v"), replica.WriteOptions{})
		require.NoError(t, err)
		synctest.Sleep(14 * time.Second)
		require.NotContains(t, rec.text(), "event: ping", "an event is as good as a ping")
		time.Sleep(20 * time.Second)
		cancel()
		<-done
		require.Equal(t, 2, strings.Count(rec.text(), "event: ping\n"))
		require.Contains(t, rec.text(), `data: {"time":"`)
	})
}

func TestProgressComesTwiceASecondAtMostAndEndsWithTheJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode()
		jobs := n.jobs["main"]
		id, err := jobs.Submit(t.Context(), nonce.Job{Kind: "sha256d", Range: nonce.Range{End: 10_000}, Target: nonce.Target{1}})
		require.NoError(t, err)
		rec, done := inMemory(t, t.Context(), n, "/v1/jobs/"+id.String()+"/events")
		start := time.Now()
		for range 100 { // 100 changes in 10 s
			time.Sleep(100 * time.Millisecond)
			jobs.change(id, func(p *nonce.Progress) { p.Done, p.NetworkRate = p.Done+50, 500 })
		}
		jobs.change(id, func(p *nonce.Progress) { p.State = nonce.Exhausted; p.Done = p.Total })
		<-done
		require.Less(t, time.Since(start), 11*time.Second)
		for i := 3; i < len(rec.times)-1; i++ {
			require.GreaterOrEqual(t, rec.times[i].Sub(rec.times[i-1]), jobInterval)
		}
		var last Job
		seen := 0
		for e, err := range apiclient.ReadEvents(strings.NewReader(rec.text())) {
			require.NoError(t, err)
			require.NoError(t, json.Unmarshal(e.Data, &last))
			seen++
			if seen > 3 && !last.Ended() {
				require.InDelta(t, 500, *last.NetworkRate, 0)
				require.InDelta(t, float64(last.Total-last.Done)/500, *last.ETASeconds, 0.001)
			}
		}
		require.Greater(t, seen, 15)
		require.LessOrEqual(t, seen, 22)
		require.Equal(t, JobExhausted, last.State)
		require.Equal(t, last.Total, last.Done)
	})
}

func TestWatchWaitsForJobJustSubmittedOnAnotherNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newFakeNode()
		jobs := n.jobs["main"]
		rec, done := inMemory(t, t.Context(), n, "/v1/jobs/new/events")
		time.Sleep(time.Second)
		id, err := jobs.Submit(t.Context(), nonce.Job{Name: "new", Kind: "sha256d", Range: nonce.Range{End: 10_000}, Target: nonce.Target{1}})
		require.NoError(t, err)
		jobs.change(id, func(p *nonce.Progress) { p.State = nonce.Exhausted })
		<-done
		require.Contains(t, rec.text(), id.String())

		began := time.Now()
		rec, done = inMemory(t, t.Context(), n, "/v1/jobs/none/events")
		<-done
		require.Contains(t, rec.text(), node.CodeUnknownJob)
		require.Less(t, time.Since(began), 3*time.Second)
	})
}

// failingJobs reports three steps of a job at once, and then fails.
type failingJobs struct{ *fakeJobs }

func (j failingJobs) Watch(ctx context.Context, id nonce.JobID) iter.Seq2[nonce.Progress, error] {
	return func(yield func(nonce.Progress, error) bool) {
		p, _ := j.Job(ctx, id)
		for p.Done = 1; p.Done <= 3; p.Done++ {
			if !yield(p, nil) {
				return
			}
		}
		yield(nonce.Progress{}, errors.New("failure"))
	}
}

type nodeWithFailingJobs struct{ *fakeNode }

func (n nodeWithFailingJobs) Work(string) (Jobs, error) { return failingJobs{n.jobs["main"]}, nil }

func TestJobWatchSendsTheNewestProgressBeforeAnError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := nodeWithFailingJobs{newFakeNode()}
		id, err := n.jobs["main"].Submit(t.Context(), nonce.Job{Kind: "sha256d", Range: nonce.Range{End: 10}})
		require.NoError(t, err)
		rec, done := inMemory(t, t.Context(), n, "/v1/jobs/"+id.String()+"/events")
		<-done
		var got []string
		for e, err := range apiclient.ReadEvents(strings.NewReader(rec.text())) {
			require.NoError(t, err)
			got = append(got, fmt.Sprint(e.Name, " ", object(t, string(e.Data))["done"]))
		}
		require.Equal(t, []string{"job 1", "job 3", "error <nil>"}, got)
	})
}

func TestReadEventsFollowsTheSSEStandard(t *testing.T) {
	t.Parallel()
	text := ": comment\n\nevent: a\ndata: 1\ndata:2\nid: 7\n\ndata: x\n\nid: 8\n\nevent:b\nretry: 5\nfoo: bar\ndata:  y\n\ndata: cut off"
	var got []string
	for e, err := range apiclient.ReadEvents(strings.NewReader(text)) {
		require.NoError(t, err)
		got = append(got, fmt.Sprintf("%s/%d/%s", e.Name, e.ID, e.Data))
	}
	require.Equal(t, []string{"a/7/1\n2", "/0/x", "b/0/ y"}, got)
}
