package main

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
)

func TestEventsAreShownInOneLineEach(t *testing.T) {
	text := func(s string) api.Value { return api.Value{Key: "app/color", Version: 7, Owner: "id2", Text: &s} }
	red := text("red")
	red.Owner = "id1"
	for _, c := range []struct {
		event api.Event
		want  string
	}{
		{api.Event{Kind: api.EventPut, Value: text("teal")}, "  put  app/color  v7  n2  teal\n"},
		{
			api.Event{Kind: api.EventPut, Value: api.Value{Key: "app/color", Version: 7, Owner: "id2"}},
			"  put  app/color  v7  n2  (binary)\n",
		},
		{
			api.Event{Kind: api.EventDel, Value: api.Value{Key: "app/color", Version: 8, Owner: "id2", Deleted: true}},
			"  del  app/color  v8  n2\n",
		},
		{
			api.Event{Kind: api.EventLost, Value: text("teal"), Old: &red, Why: "same clock, higher id wins"},
			"  lost app/color  n1  \"red\" lost to \"teal\" (same clock, higher id wins)\n",
		},
		{
			api.Event{Kind: api.EventLost,
				Value: api.Value{Key: "app/color", Version: 7, Owner: "id2", Deleted: true}, Old: &red, Why: "it arrived after version 7"},
			"  lost app/color  n1  \"red\" lost to a deletion by n2 (it arrived after version 7)\n",
		},
		{api.Event{Kind: api.EventSynced}, ""},
	} {
		var out bytes.Buffer
		a := &app{out: &out, err: &out}
		who := &names{byID: map[string]string{"id1": "n1", "id2": "n2"}}
		require.NoError(t, a.showEvent(t.Context(), c.event, who))
		if c.want != "" {
			require.Equal(t, c.want, out.String()[len("15:04:05"):])
		} else {
			require.Empty(t, out.String())
		}
	}
}

func TestKeyWithNULByteDoesNotEndAWatch(t *testing.T) {
	var out, said bytes.Buffer
	a := &app{out: &out, err: &said}
	e := api.Event{Kind: api.EventPut, Value: api.Value{Key: "a\x00b"}}
	require.NoError(t, a.runFor(t.Context(), []string{"echo"}, e))
	require.Empty(t, out.String())
	require.Contains(t, said.String(), `warning: echo was not run for a\x00b: `)
}

func TestEventsOfOneWriteShareABatch(t *testing.T) {
	var last batchedEvent
	batch := func(owner string, version api.Uint64, cause string) int {
		last = last.next(api.Event{Value: api.Value{Owner: owner, OwnerVersion: version}, Cause: cause})
		return last.batch
	}
	require.Equal(t, []int{1, 1, 2, 3, 4, 5, 6}, []int{
		batch("a", 1, "write"), batch("a", 1, ""), batch("a", 2, "write"), batch("b", 2, "sync"), batch("b", 2, "expired"), batch("b", 0, ""), batch("b", 0, ""),
	})
}
