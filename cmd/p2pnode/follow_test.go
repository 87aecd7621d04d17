package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
)

func TestStateFollowerReportsEachChangeOnce(t *testing.T) {
	since := uint64(5)
	// A step is "connect", "gap", "synced", "del KEY" or "put KEY VALUE [OWNER]".
	for name, c := range map[string]struct {
		options     api.WatchOptions
		steps, want string
	}{
		"the first snapshot is not reported": {
			api.WatchOptions{}, "connect, put a 1, synced, put b 1", "put b"},
		"a restart reports only the differences": {
			api.WatchOptions{}, "connect, put a 1, put b 1, put c 1, synced, connect, gap, put a 1, put b 2, put d 1, synced", "put b, put d, del c"},
		"a resumed stream has no snapshot": {
			api.WatchOptions{}, "connect, put a 1, synced, connect, synced, put b 1", "put b"},
		"an interrupted first snapshot stays unreported": {
			api.WatchOptions{}, "connect, put a 1, connect, put b 1, synced, put c 1", "put c"},
		"an interrupted initial snapshot continues": {
			api.WatchOptions{Initial: true}, "connect, put a 1, connect, put a 1, put b 1, synced", "put a, put b"},
		"an overflow is followed by all keys, also across a restart": {
			api.WatchOptions{}, "connect, put a 1, put b 1, synced, gap, put a 1, connect, put a 1, put b 1, synced", "gap, put a, put b"},
		"without a snapshot, a restart is a gap": {
			api.WatchOptions{Since: &since}, "connect, synced, put a 1, connect, gap, put a 1, put b 1, synced", "put a, gap, put a, put b"},
		"a deletion is not repeated": {
			api.WatchOptions{}, "connect, put a 1, synced, del a, connect, gap, synced", "del a"},
		"owned keys are told apart by owner, and shared ones are not": {
			api.WatchOptions{}, "connect, put ~/a 1 x, put ~/a 1 y, put b 1 x, synced, connect, gap, put ~/a 1 x, put b 1 y, synced", "del ~/a"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newStateFollower("", c.options)
			var got []string
			var inSnapshot bool
			for i, step := range strings.Split(c.steps, ", ") {
				words := append(strings.Fields(step), "", "", "")
				if words[0] == "connect" {
					o := f.connect()
					require.Equal(t, o.Since == nil, o.Initial)
					inSnapshot = o.Initial
					continue
				}
				e := api.Event{Kind: words[0], Change: api.Change{Value: api.Value{Key: words[1], Value: []byte(words[2]), Owner: words[3]}}}
				if inSnapshot = e.Kind == api.EventGap || inSnapshot && e.Kind != api.EventSynced; !inSnapshot {
					e.ID = api.Uint64(i)
				}
				for _, change := range f.take(e) {
					got = append(got, strings.TrimSpace(change.Kind+" "+change.Value.Key))
				}
			}
			require.Equal(t, c.want, strings.Join(got, ", "))
		})
	}
}

func TestMemberFollowerReportsWhatChangedDuringARestart(t *testing.T) {
	var f memberFollower
	list := func(members ...api.MemberState) (changes []string) {
		f.connect()
		var all []memberChange
		for _, m := range members {
			all = append(all, f.take(api.MemberChange{Kind: api.EventPut, Member: m})...)
		}
		for _, c := range append(all, f.take(api.MemberChange{Kind: api.EventSynced})...) {
			changes = append(changes, fmt.Sprintf("%s %s>%s %v", c.ID, c.Previous, c.Status, memberFilter{tags: []string{"web"}}.selects(c)))
		}
		return changes
	}
	web := map[string]string{"web": ""}
	member := func(id, status string, tags map[string]string) api.MemberState {
		return api.MemberState{ID: id, Status: status, Tags: tags}
	}
	require.Empty(t, list(member("a", "alive", web), member("b", "alive", nil), member("c", "alive", web), member("d", "dead", web)))
	now := []api.MemberState{member("a", "alive", web), member("b", "dead", nil), member("c", "alive", nil), member("e", "alive", web)}
	require.Equal(t, []string{"b alive>dead false", "c alive>alive true", "e >alive true", "d dead>forgotten true"}, list(now...))
	require.Empty(t, list(now...))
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

	jobs, job := jobEvents(), api.Job{JobSummary: api.JobSummary{ID: "1", Name: "j", State: api.JobRunning, Total: 4}}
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
