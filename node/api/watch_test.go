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

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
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

// lastID returns the ID of the newest event of the topic main.
func lastID(t *testing.T, s *served) uint64 {
	t.Helper()
	topic, err := s.node.Topic("main")
	require.NoError(t, err)
	return firstItems(t, 1, topic.Changes(t.Context(), ""))[0].Seq
}

func TestWatchReportsOnlyNewChangesByDefault(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	set(t, s.client, "old", "1")
	events := read(t, s.client.WatchState(patiently(t), WatchOptions{}))
	synced := events.one()
	require.Equal(t, EventSynced, synced.Kind)
	require.Equal(t, Uint64(lastID(t, s)), synced.ID)

	set(t, s.client, "k", "1")
	e := events.one()
	require.Equal(t, "put k=1", short(e))
	require.Equal(t, synced.ID+1, e.ID)
	require.Nil(t, e.Old)
	require.False(t, e.Remote)

	set(t, serve(t, joinedNode(t, s.node, "n2")).client, "theirs", "2")
	e = events.one()
	require.Equal(t, "put theirs=2", short(e))
	require.True(t, e.Remote)
	_, err := s.client.Delete(t.Context(), "old", WriteOptions{})
	require.NoError(t, err)
	deleted := events.one()
	require.Equal(t, "del old", short(deleted))
	require.Equal(t, "1", string(deleted.Old.Value))
	require.True(t, deleted.Value.Deleted)
}

func TestWatchWithInitialBeginsWithASnapshot(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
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
	s := serve(t, labNode(t, "n1"))
	set(t, s.client, "a", "1")
	first := read(t, s.client.WatchState(t.Context(), WatchOptions{Initial: true}))
	require.Equal(t, "put a=1", short(first.one()))
	last := uint64(first.one().ID)
	require.Equal(t, lastID(t, s), last)
	set(t, s.client, "b", "1")
	set(t, s.client, "c", "1")

	events := read(t, s.client.WatchState(t.Context(), WatchOptions{Since: &last, Initial: true}))
	for i, want := range []string{EventSynced, "put b=1", "put c=1"} {
		e := events.one()
		require.Equal(t, want, short(e))
		require.Equal(t, Uint64(last)+Uint64(i), e.ID)
	}
	set(t, s.client, "d", "1")
	require.Equal(t, "put d=1", short(events.one()))
}

func TestWatchResumedTooLateGetsGapAndSnapshot(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	last := lastID(t, s)
	for range 20 { // a node keeps 1 MiB of events
		set(t, s.client, "a", strings.Repeat("x", wire.MaxValue))
	}
	set(t, s.client, "a", "1")
	set(t, s.client, "b", "1")
	events := read(t, s.client.WatchState(t.Context(), WatchOptions{Since: &last}))
	for _, want := range []string{fmt.Sprintf("gap %d-%d", last+1, last+22), "put a=1", "put b=1", EventSynced} {
		require.Equal(t, want, short(events.one()))
	}
	set(t, s.client, "d", "1")
	require.Equal(t, "put d=1", short(events.one()))
}

func TestWatchResumedAfterNodeRestartGetsGap(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	set(t, s.client, "a", "1")
	now := lastID(t, s)
	last := now + 1000
	events := read(t, s.client.WatchState(t.Context(), WatchOptions{Since: &last}))
	require.Equal(t, fmt.Sprint("gap 1-", now), short(events.one()))
	require.Equal(t, "put a=1", short(events.one()))
	require.Equal(t, Uint64(now), events.one().ID, "its own numbers count again")
	set(t, s.client, "b", "1")
	require.Equal(t, Uint64(now+1), events.one().ID)
}

// This test reads the raw stream instead of using Client.
func TestWatchResumesFromLastEventIDHeader(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	set(t, s.client, "a", "1")
	first := fmt.Sprint(lastID(t, s))
	set(t, s.client, "a", "x<y")
	second := fmt.Sprint(lastID(t, s))
	lines := s.lines("/v1/watch/state", "Last-Event-ID", first, "Accept", eventStream)
	require.Equal(t, eventStream+"; charset=utf-8", lines.header.Get("Content-Type"))
	require.Equal(t, []string{"id: " + first, "event: synced", "data: {}", ""}, lines.take(4))
	put := lines.take(4)
	require.Equal(t, []string{"id: " + second, "event: put"}, put[:2])
	require.Contains(t, put[2], `"text":"x<y"`)

	lines = s.lines("/v1/watch/state", "Last-Event-ID", fmt.Sprint(lastID(t, s)+99), "Accept", eventStream)
	require.Equal(t, []string{"event: gap", `data: {"from":"1","to":"` + second + `"}`, ""}, lines.take(3))
	require.Equal(t, "event: put", lines.take(3)[0])
	require.Equal(t, []string{"id: " + second, "event: synced", "data: {}", ""}, lines.take(4))
}

func TestStreamAsNDJSON(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	set(t, s.client, "a", "1")
	lines := s.lines("/v1/watch/state?initial=true", "Accept", ndjson)
	require.Equal(t, ndjson, lines.header.Get("Content-Type"))
	put := object(t, lines.take(1)[0])
	require.Equal(t, "put", put["event"])
	require.Equal(t, "a", put["data"].(map[string]any)["value"].(map[string]any)["key"])
	require.JSONEq(t, fmt.Sprintf(`{"event":"synced","id":"%d","data":{}}`, lastID(t, s)), lines.take(1)[0])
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
	s := serve(t, labNode(t, "n1"))
	events := read(t, s.client.WatchState(t.Context(), WatchOptions{}))
	began := events.one().ID
	// Each event holds an old and a new value. The node queues 4 MiB of them, and the server may have taken another 4 MiB.
	const writes, keys = 100, 4
	large := strings.Repeat("x", wire.MaxValue)
	for i := range writes {
		set(t, s.client, fmt.Sprint(i%keys), large)
	}
	set(t, s.client, "last", "1")
	seen := began
	var e Event
	for e = events.one(); e.Kind == EventPut; e = events.one() {
		seen++
		require.Equal(t, seen, e.ID)
		require.NotEqual(t, "last", e.Value.Key, "no event was dropped")
	}
	require.Equal(t, EventGap, e.Kind)
	require.Equal(t, seen+1, e.Gap.From)
	require.Equal(t, began+writes+1, e.Gap.To)
	var snapshot []string
	for e = events.one(); e.Kind == EventPut; e = events.one() {
		snapshot = append(snapshot, e.Value.Key)
	}
	require.Equal(t, EventSynced, e.Kind)
	require.Equal(t, []string{"0", "1", "2", "3", "last"}, snapshot)
	set(t, s.client, "after", "1")
	require.Equal(t, "put after=1", short(events.one()))
	text, err := s.client.Metrics(t.Context())
	require.NoError(t, err)
	require.Contains(t, string(text), "p2pnode_api_stream_gaps_total 1\n")
	require.Contains(t, string(text), "p2pnode_api_streams 1\n")
}

// serveTransitions returns a server whose stream of member events has the given source.
func serveTransitions(t *testing.T, source whitebox.Source[replica.Transition]) *served {
	s := serve(t, idleNode)
	replace(s.server, "/v1/events", func(hc huma.Context) { whitebox.ServerOf(s.server).RelayTransitions(hc, source) })
	return s
}

func TestMemberEventsEndWhenTheNodeHasStopped(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	require.NoError(t, s.node.Close())
	_, err, _ := read(t, s.client.WatchMembers(patiently(t))).next()
	require.Equal(t, node.CodeStopped, codeOf(t, err))
}

func TestErrorOfTheNodeEndsTheStream(t *testing.T) {
	t.Parallel()
	s := serveTransitions(t, sending(replica.ErrStopped, replica.Transition{
		ID: testPeer(2), Name: "n2", From: "alive", To: "suspect", Phi: 8.2, Accusers: []peer.ID{testPeer(3)},
		Timeout: 3200 * time.Millisecond, Reason: "no beat",
	}))
	events := read(t, s.client.WatchMembers(t.Context()))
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
	lines := serveTransitions(t, sending(nil, replica.Transition{})).lines("/v1/events", "Accept", eventStream)
	require.Regexp(t, `^id: \d+\n\nid: \d+$`, strings.Join(lines.take(3), "\n"), "the starting point, and the ID of the gap")
	require.Equal(t, []string{"event: gap", `data: {"from":"0","to":"0"}`, ""}, lines.take(3))
}

func TestWatchOfUnknownTopicOrJobReturnsAnError(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	for _, err := range s.client.WithTopic("none").WatchState(t.Context(), WatchOptions{}) {
		require.Equal(t, node.CodeUnknownTopic, codeOf(t, err))
	}
	for _, err := range s.client.WatchJob(t.Context(), "none") {
		require.Equal(t, node.CodeUnknownJob, codeOf(t, err))
	}
}

func TestStreamEndsWhenClientCancels(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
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
	s := serve(t, labNode(t, "n1"))
	a := s.raw("HEAD", "/v1/watch/state", "")
	require.Equal(t, http.StatusOK, a.status)
	require.Equal(t, eventStream+"; charset=utf-8", a.header.Get("Content-Type"))
	require.Empty(t, a.body)
}

func TestStreamEndsWhenServerStops(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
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

// inMemory answers a request with stream, without a listener, until ctx is done.
func inMemory(t *testing.T, ctx context.Context, stream func(whitebox.Server, huma.Context)) (*recorder, <-chan struct{}) {
	t.Helper()
	inside := internals(t, idleNode)
	req := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/stream", nil)
	rec := &recorder{ResponseRecorder: httptest.NewRecorder()}
	done := make(chan struct{})
	go func() { defer close(done); stream(inside, humago.NewContext(&huma.Operation{}, req, rec)) }()
	return rec, done
}

func TestQuietStreamPingsEvery15Seconds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		rec, done := inMemory(t, ctx, func(s whitebox.Server, hc huma.Context) {
			s.RelayState(hc, func(ctx context.Context) iter.Seq2[replica.Event, error] {
				time.Sleep(10 * time.Second)
				return sending(nil, replica.Event{Seq: 1, Kind: replica.Synced})(ctx)
			})
		})
		synctest.Sleep(24 * time.Second)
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
	progress := func(context.Context) iter.Seq2[nonce.Progress, error] {
		return func(yield func(nonce.Progress, error) bool) {
			p := nonce.Progress{State: nonce.Running, Total: 10_000, NetworkRate: 500}
			for range 100 { // 100 changes in 10 s
				if p.Done += 50; !yield(p, nil) {
					return
				}
				time.Sleep(100 * time.Millisecond)
			}
			p.State, p.Done = nonce.Exhausted, p.Total
			yield(p, nil)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		rec, done := inMemory(t, t.Context(), func(s whitebox.Server, hc huma.Context) { s.RelayJob(hc, progress) })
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
		arrivingIn := func(delay time.Duration) error {
			arrival := time.Now().Add(delay)
			return whitebox.AwaitJob(t.Context(), func() error {
				if time.Now().Before(arrival) {
					return &Error{Code: node.CodeUnknownJob}
				}
				return nil
			})
		}
		require.NoError(t, arrivingIn(time.Second))
		require.Equal(t, node.CodeUnknownJob, codeOf(t, arrivingIn(3*time.Second)))
	})
}

func TestJobWatchSendsTheNewestProgressBeforeAnError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		step := func(done uint64) nonce.Progress { return nonce.Progress{State: nonce.Running, Done: done, Total: 10} }
		rec, done := inMemory(t, t.Context(), func(s whitebox.Server, hc huma.Context) {
			s.RelayJob(hc, sending(errors.New("failure"), step(1), step(2), step(3)))
		})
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
