package api_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/ring"
	. "github.com/p2pnode/p2pnode/node/api"
)

func TestMemberWatchReportsWhatChangedDuringARestart(t *testing.T) {
	t.Parallel()
	listing := func(members ...MemberState) (stream string) {
		for _, m := range members {
			stream += sse(t, EventPut, m)
		}
		return stream + sse(t, EventSynced, Synced{})
	}
	a, b, c := MemberState{ID: "a", Status: "alive"}, MemberState{ID: "b", Status: "alive"}, MemberState{ID: "c", Status: "dead"}
	tagged, forgotten, last := b, c, MemberState{ID: "last", Status: "alive"}
	tagged.Tags, forgotten.Status = map[string]string{"role": "web"}, "forgotten"
	client := scriptedStreams(t, listing(a, b, c), listing(a, tagged), listing(a, tagged)+sse(t, EventPut, last))
	want := []MemberChange{
		{Kind: EventPut, Member: a}, {Kind: EventPut, Member: b}, {Kind: EventPut, Member: c}, {Kind: EventSynced},
		{Kind: EventPut, Member: tagged}, {Kind: EventDel, Member: forgotten},
		{Kind: EventPut, Member: last},
	}
	require.Equal(t, want, firstItems(t, len(want), client.FollowMembers(t.Context())))
}

func TestRingWatchReportsWhatChangedDuringARestart(t *testing.T) {
	t.Parallel()
	type parts = []ring.Partition
	x, y := RingSource{"x", parts{2}}, RingSource{"y", parts{3}}
	client := scriptedStreams(t,
		sse(t, EventRing, RingChange{Gained: parts{1, 2, 3}})+sse(t, EventRing, RingChange{Lost: parts{3}}),
		sse(t, EventRing, RingChange{Gained: parts{2, 3}, Sources: []RingSource{x, y}}))
	got := firstItems(t, 3, client.WatchRing(t.Context(), "r", 1))
	require.Equal(t, RingChange{Gained: parts{3}, Lost: parts{1}, Sources: []RingSource{y}}, got[2])
}

func TestLockWatchReportsALockThatWasFreedDuringAnOutage(t *testing.T) {
	t.Parallel()
	var connections atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		const held = "event: lock\ndata: {\"name\":%q,\"held\":true,\"token\":\"1\"}\n\n"
		switch {
		case r.URL.Path == "/readyz":
			fmt.Fprint(w, `{"checks":[]}`)
		case r.URL.Path == "/v1/locks":
			fmt.Fprint(w, `{"items":[{"name":"b"},{"name":"c"}]}`)
		case connections.Add(1) == 1:
			fmt.Fprintf(w, held+held, "a", "b")
		default:
			fmt.Fprintf(w, held+held, "b", "c")
		}
	}))
	defer server.Close()
	c, err := NewClient("tcp://" + server.Listener.Addr().String())
	require.NoError(t, err)
	var got []string
	c = c.WithReconnect(ReconnectOptions{Lost: func(error) { got = append(got, "lost") }, Restored: func() { got = append(got, "restored") }})
	for l, err := range c.WatchLocks(t.Context(), "") {
		require.NoError(t, err)
		if got = append(got, fmt.Sprint(l.Name, " ", l.Held)); l.Name == "c" {
			break
		}
	}
	require.Equal(t, []string{"a true", "b true", "lost", "restored", "a false", "c true"}, got)
}

func TestStreamsResumeAfterLastEventID(t *testing.T) {
	t.Parallel()
	_, c, _ := realNode(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var id string
	// connect reads n events after id, and returns them as text.
	connect := func(path string, n int) (got string) {
		for e, err := range rawStream(ctx, c, path, &id) {
			require.NoError(t, err)
			got += fmt.Sprintf("%s %s;", e.Name, e.Data)
			if n--; n == 0 {
				break
			}
		}
		require.NotEmpty(t, id, path)
		return got
	}
	connect("/v1/broadcast", 1)
	for _, path := range []string{"/v1/broadcast", "/v1/broadcast?replay=true"} {
		sent, err := c.Broadcast(ctx, "e", nil, BroadcastOptions{})
		require.NoError(t, err)
		require.Contains(t, connect(path, 2), sent.ID)
	}
	id = "unknown" // the ID of an event whose cursor was too long
	require.Contains(t, connect("/v1/broadcast", 2), ";gap ")

	for path, first := range map[string]string{"/v1/watch/members": "put", "/v1/watch/rings/r": "ring"} {
		id = ""
		require.Regexp(t, "^"+first, connect(path, 1))
		require.Regexp(t, "^gap .*;"+first, connect(path, 2))
	}
	require.Regexp(t, "^gap ", connect("/v1/events", 1))

	id = ""
	connect("/v1/watch/state", 1)
	path := "/v1/watch/state?prefix=k&exact=true&skip_unchanged=true&since=" + id
	for _, write := range [][2]string{{"k", "1"}, {"k", "1"}, {"k.bak", "2"}, {"k", "3"}} {
		set(t, c, write[0], write[1])
	}
	require.Contains(t, connect(path, 2), `"text":"1"`)
	require.Contains(t, connect(path, 2), `"text":"3"`)
}
