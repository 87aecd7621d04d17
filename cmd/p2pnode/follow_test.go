package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
)

func TestMemberStatusesCatchUpAfterAGap(t *testing.T) {
	s := memberStatuses{}
	s.catchUp([]api.Member{{ID: "a", Status: "alive"}, {ID: "b", Status: "alive"}, {ID: "c", Status: "dead"}}, time.Time{})
	now := []api.Member{{ID: "a", Status: "alive"}, {ID: "b", Status: "dead"}, {ID: "d", Status: "alive"}}
	var got []string
	for _, c := range s.catchUp(now, time.Time{}) {
		got = append(got, c.ID+" "+c.From+">"+c.To)
	}
	require.Equal(t, []string{"b alive>dead", "d >alive", "c dead>forgotten"}, got)
	require.Empty(t, s.catchUp(now, time.Time{}))
}

func TestMemberFilterSelectsBeforeOrAfterAChange(t *testing.T) {
	f, web := memberFilter{tags: []string{"web"}}, map[string]string{"web": ""}
	require.True(t, f.selects(memberChange{api.MemberState{Status: "alive"}, "alive", web}))
	require.True(t, f.selects(memberChange{api.MemberState{Status: "alive", Tags: web}, "", nil}))
	require.False(t, f.selects(memberChange{api.MemberState{Status: "dead"}, "alive", nil}))
}

func TestDebounceRunsOncePerBurst(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		pauses []time.Duration // before each change
		want   []string        // time, last change and count of each run, which takes a second
	}{
		"one burst":            {[]time.Duration{0, 0, 90 * ms}, []string{"190ms 2 3"}},
		"changes during a run": {[]time.Duration{0, 300 * ms, 300 * ms}, []string{"100ms 0 1", "1.1s 2 2"}},
		"no pause":             {slices.Repeat([]time.Duration{90 * ms}, 60), []string{"5.09s 55 56", "6.09s 59 4"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			watch := func(_ context.Context, changed func(int) error) (err error) {
				for i, d := range c.pauses {
					time.Sleep(d)
					err = errors.Join(err, changed(i))
				}
				time.Sleep(time.Minute)
				return err
			}
			var got []string
			start := time.Now()
			require.NoError(t, debounce(t.Context(), 100*ms, watch, func(last, n int) error {
				got = append(got, fmt.Sprint(time.Since(start), last, n))
				time.Sleep(time.Second)
				return nil
			}))
			require.Equal(t, c.want, got, name)
		})
	}
}

func sampled[T any](t *testing.T, s *sampler[T], items ...T) (lines []string) {
	require.NoError(t, s.take(items, func(text string, _ any) error { lines = append(lines, text); return nil }))
	return lines
}

func TestSampledEvents(t *testing.T) {
	peers := peerEvents()
	a, b := api.Peer{ID: "A", Name: "a", Path: "relay", Addr: "/x"}, api.Peer{ID: "B", Name: "b\x1b", Path: "direct", Addr: "/y"}
	require.Empty(t, sampled(t, peers, a))
	a.Path = "direct"
	require.Equal(t, []string{"a A  connected (direct, /x)", `b\x1b B  connected (direct, /y)`}, sampled(t, peers, b, a))
	require.Equal(t, []string{"a A  disconnected"}, sampled(t, peers, b))

	jobs, job := jobEvents(), api.Job{ID: "1", Name: "j", State: api.JobRunning, Total: 4}
	require.Empty(t, sampled(t, jobs))
	require.Equal(t, []string{"j  running, 0.0 % searched, 0 results"}, sampled(t, jobs, job))
	job.Done = 2
	require.Empty(t, sampled(t, jobs, job), "progress is no event")
	job.State, job.Found = api.JobDone, []api.Found{{}}
	require.Equal(t, []string{"j  done, 50.0 % searched, 1 result"}, sampled(t, jobs, job))

	problems := problemEvents()
	require.Equal(t, []string{"c  warn  for 1s"}, sampled(t, problems, api.Problem{Code: "c", Level: "warn", Detail: "for 1s"}))
	require.Empty(t, sampled(t, problems, api.Problem{Code: "c", Level: "warn", Detail: "for 2s"}))
	require.Equal(t, []string{"c  cleared"}, sampled(t, problems))
}
