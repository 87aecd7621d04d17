package api_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
)

func TestSetValueIsReadBack(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	id, before := s.node.Info().ID.String(), time.Now().Truncate(time.Millisecond)
	w, err := s.client.Set(t.Context(), "app/color", []byte("teal"), WriteOptions{TTL: time.Hour})
	require.NoError(t, err)
	require.Equal(t, Uint64(1), w.Version)
	require.Zero(t, w.PeersSent)
	require.Nil(t, w.Wait)

	v, err := s.client.Get(t.Context(), "app/color", "")
	require.NoError(t, err)
	require.Equal(t, w.Value, v)
	require.Equal(t, "teal", string(v.Value))
	require.Equal(t, "teal", *v.Text)
	require.Equal(t, "text/plain", v.ContentType)
	require.Equal(t, id, v.Owner)
	require.WithinRange(t, v.Expires.Add(-time.Hour), before, time.Now())
	require.Equal(t, strconv.Quote(v.ETag), s.raw("GET", "/v1/state/app/color", "").header.Get("ETag"))

	for _, owner := range []string{id, "n1", id[44:]} {
		own, err := s.client.Get(t.Context(), "app/color", owner)
		require.NoError(t, err, owner)
		require.Equal(t, v, own)
	}
	_, err = s.client.Get(t.Context(), "app/color", testPeer(2).String())
	require.Equal(t, node.CodeNotFound, codeOf(t, err))

	d, err := s.client.Delete(t.Context(), "app/color", WriteOptions{})
	require.NoError(t, err)
	require.True(t, d.Deleted)
	require.Equal(t, Uint64(2), d.Version)
	_, err = s.client.Get(t.Context(), "app/color", "")
	require.Equal(t, node.CodeNotFound, codeOf(t, err))
	_, err = s.client.Delete(t.Context(), "app/color", WriteOptions{})
	require.Equal(t, node.CodeNotFound, codeOf(t, err))
}

func TestTopicsHaveSeparateKeys(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	extra := s.client.WithTopic("extra")
	_, err := extra.Set(t.Context(), "k", []byte("v"), WriteOptions{})
	require.NoError(t, err)
	_, err = s.client.Get(t.Context(), "k", "")
	require.Equal(t, node.CodeNotFound, codeOf(t, err))
	_, err = s.client.WithTopic("main").Get(t.Context(), "k", "")
	require.Equal(t, node.CodeNotFound, codeOf(t, err))
	v, err := extra.Get(t.Context(), "k", "")
	require.NoError(t, err)
	require.Equal(t, "v", *v.Text)
	_, err = s.client.WithTopic("none").Get(t.Context(), "k", "")
	require.Equal(t, node.CodeUnknownTopic, codeOf(t, err))
}

func TestValueOnTheWireHasStringsForLargeNumbers(t *testing.T) {
	t.Parallel()
	big := replica.Value{
		Key: "big", Owner: testPeer(2), Clock: math.MaxUint64, Version: 1<<53 + 1, Value: []byte{0xff, 0}, Root: [32]byte{0xab},
	}
	v, text := onWire[Value](t, "GET /v1/state/{key...}", changeOf(replica.Event{New: big}).Value)
	require.Regexp(t, `^18446744073709551615-[0-9a-f]{16}$`, v.ETag)
	require.Equal(t, map[string]any{
		"key": "big", "owner": testPeer(2).String(), "version": "18446744073709551615", "owner_version": "9007199254740993",
		"value": "/wA=", "encoding": "base64", "size": jsonNumber("2"), "content_type": "", "written": nil, "expires": nil,
		"digest": "ab" + strings.Repeat("00", 31), "deleted": false, "etag": v.ETag,
	}, object(t, text))
}

func TestKeysWithSpecialCharactersCanBeWritten(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	keys := []string{
		"a", "app/color", "a//b", "/a", "a/", ".", "..", "../x", "a/./b", "a/../b", "//", "a b", "a?b=c#d", "a%2Fb", "~/own",
		"ключ/鍵", "a+b&c", "\x00\x01", "%", strings.Repeat("k", wire.MaxKey), "a;b", "{key}", `a\b`,
	}
	for _, key := range keys {
		_, err := s.client.Set(t.Context(), key, []byte(key), WriteOptions{})
		require.NoError(t, err, "%q", key)
	}
	for _, key := range keys {
		v, err := s.client.Get(t.Context(), key, "")
		require.NoError(t, err, "%q", key)
		require.Equal(t, key, v.Key)
		require.Equal(t, key, string(v.Value))
	}
	// A path that is sent unescaped is not normalized either.
	require.Equal(t, "a//b", object(t, s.raw("GET", "/v1/state/a//b", "").body)["key"])
}

func TestInvalidKeyIsRejected(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	_, err := s.client.Set(t.Context(), "", nil, WriteOptions{})
	require.Error(t, err)
	long := strings.Repeat("k", wire.MaxKey+1)
	a := s.raw("PUT", "/v1/state/"+long, "v")
	e := a.problem(t)
	require.Equal(t, node.CodeBadKey, e.Code)
	require.Equal(t, http.StatusBadRequest, e.Status)
	require.NotContains(t, a.body, strings.Repeat("k", maxEcho+1), "no more than 64 bytes of what was sent come back")
}

func TestRequestBodyIsStoredUnchanged(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	for name, c := range map[string]struct{ body, sent, kept string }{
		"text without a type":   {"teal", "", "text/plain"},
		"bytes without a type":  {"\xff\x00", "", "application/octet-stream"},
		"control characters":    {"a\x1b[2J", "", "application/octet-stream"},
		"what curl -d sends":    {"teal", "application/x-www-form-urlencoded", "text/plain"},
		"JSON is not read":      {`{"a": 1 }`, "application/json", "application/json"},
		"broken JSON neither":   {`{"a"`, "application/json", "application/json"},
		"a type of its own":     {"x", "image/x-foo; a=b", "image/x-foo; a=b"},
		"an empty value is one": {"", "", "text/plain"},
	} {
		t.Run(name, func(t *testing.T) {
			header := []string{}
			if c.sent != "" {
				header = []string{"Content-Type", c.sent}
			}
			a := s.raw("PUT", "/v1/state/k", c.body, header...)
			require.Equal(t, http.StatusOK, a.status, a.body)
			got := object(t, s.raw("GET", "/v1/state/k", "").body)
			require.Equal(t, base64.StdEncoding.EncodeToString([]byte(c.body)), got["value"])
			require.Equal(t, c.kept, got["content_type"])
		})
	}
}

func TestValuesUpToTheSizeLimitAreAccepted(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	for _, size := range []int{1, 1 << 10, wire.MaxValue - 1, wire.MaxValue} {
		value := []byte(strings.Repeat("é", size))[:size]
		_, err := s.client.Set(t.Context(), "k", value, WriteOptions{})
		require.NoError(t, err, size)
		v, err := s.client.Get(t.Context(), "k", "")
		require.NoError(t, err)
		require.Equal(t, value, v.Value)
	}
	for _, size := range []int{wire.MaxValue + 1, 8 << 20} {
		_, err := s.client.Set(t.Context(), "k", make([]byte, size), WriteOptions{})
		var e *Error
		require.ErrorAs(t, err, &e, size)
		require.Equal(t, node.CodeValueTooLarge, e.Code)
		require.Equal(t, http.StatusRequestEntityTooLarge, e.Status)
		require.Contains(t, e.Detail, "65536")
		require.NotEmpty(t, e.Hint)
	}
	v, err := s.client.Get(t.Context(), "k", "")
	require.NoError(t, err)
	require.Len(t, v.Value, wire.MaxValue, "a refused write leaves what was there")
}

func TestConditionalWrites(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	at := func(v uint64) WriteOptions { return WriteOptions{IfVersion: &v} }
	_, err := s.client.Set(t.Context(), "k", []byte("1"), at(3))
	require.Equal(t, node.CodeVersionConflict, codeOf(t, err))
	_, err = s.client.Set(t.Context(), "k", []byte("1"), at(0))
	require.NoError(t, err)
	_, err = s.client.Set(t.Context(), "k", []byte("2"), at(0))
	require.Equal(t, node.CodeVersionConflict, codeOf(t, err))
	_, err = s.client.Set(t.Context(), "k", []byte("2"), at(1))
	require.NoError(t, err)
	_, err = s.client.Delete(t.Context(), "k", at(1))
	require.Equal(t, node.CodeVersionConflict, codeOf(t, err))

	a := s.raw("PUT", "/v1/state/k", "x", "If-Match", `"1"`)
	e := a.problem(t)
	require.Equal(t, http.StatusPreconditionFailed, e.Status)
	require.Equal(t, "k is at version 2, expected 1", e.Detail)
	require.Equal(t, "k", e.Key)
	require.Equal(t, Uint64(2), *e.Version)

	a = s.raw("DELETE", "/v1/state/k", "", "If-Match", `"2"`)
	require.Equal(t, http.StatusOK, a.status, a.body)
	require.Regexp(t, `^"3-`, a.header.Get("ETag"))

	for _, bad := range []string{"2", `"two"`, `W/"2"`, `"0"`, "*", `"1", "2"`, `""`, "", `"18446744073709551616"`} {
		e := s.raw("PUT", "/v1/state/k", "x", "If-Match", bad).problem(t)
		require.Equal(t, node.CodeValidation, e.Code, bad)
		require.Equal(t, "header.If-Match", e.Errors[0].Location)
	}
	require.Equal(t, node.CodeValidation, s.raw("PUT", "/v1/state/k", "x", "If-None-Match", `"2"`).problem(t).Code)
	require.Equal(t, node.CodeValidation,
		s.raw("PUT", "/v1/state/k", "x", "If-None-Match", "*", "If-Match", `"1"`).problem(t).Code)
}

func TestAConditionThatCannotBeCheckedIsRefused(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	require.Equal(t, http.StatusOK, s.raw("PUT", "/v1/state/app/k", "kept").status)
	for _, c := range [][4]string{
		{"DELETE", "/v1/state/app/k", "If-Match", ""},
		{"PUT", "/v1/state/app/k", "If-None-Match", ""},
		{"DELETE", "/v1/state?prefix=app/", "If-Match", `"9"`},
		{"POST", "/v1/stop", "If-None-Match", "*"},
	} {
		e := s.raw(c[0], c[1], "", c[2], c[3]).problem(t)
		require.Equal(t, node.CodeValidation, e.Code, c)
		require.Equal(t, "header."+c[2], e.Errors[0].Location)
	}
	require.Equal(t, "kept", s.raw("GET", "/v1/state/app/k?raw=true", "", "If-Match", "").body)
}

func TestWriteWaitsForMembers(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	other := serve(t, joinedNode(t, s.node, "n2"))
	for _, wait := range []string{"1", "all"} {
		w, err := s.client.Set(t.Context(), "k", []byte(wait), WriteOptions{Wait: wait, WaitTimeout: patience})
		require.NoError(t, err)
		require.Equal(t, [2]int{1, 1}, [2]int{w.Wait.Seen, w.Wait.Of})
		require.Equal(t, wait, other.raw("GET", "/v1/state/k?raw=true", "").body)
	}
}

func TestWriteThatTooFewMembersConfirmStands(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	_, err := s.client.Set(t.Context(), "k", []byte("late"), WriteOptions{Wait: "9", WaitTimeout: time.Millisecond})
	var e *Error
	require.ErrorAs(t, err, &e)
	require.Equal(t, node.CodeNotSeen, e.Code)
	require.Equal(t, http.StatusGatewayTimeout, e.Status)
	require.Contains(t, e.Detail, "the wait asked for 9, which is more than there are")
	v, err := s.client.Get(t.Context(), "k", "")
	require.NoError(t, err)
	require.Equal(t, "late", *v.Text)
	require.Equal(t, v.Version, *e.Version)

	err = whitebox.ServerOf(s.server).AwaitAll(t.Context(), func(context.Context, int) (int, int, error) { return 1, 3, context.DeadlineExceeded })
	require.Equal(t, node.CodeNotSeen, codeOf(t, err))
	require.ErrorContains(t, err, "only 1 of 3 members confirmed it")
}

func TestWaitEndsWithItsRequest(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	events := read(t, s.client.WatchState(patiently(t), WatchOptions{}))
	events.one()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	waited := make(chan error, 1)
	go func() {
		_, err := s.client.Set(ctx, "k", nil, WriteOptions{Wait: "1", WaitTimeout: 2 * patience})
		waited <- err
	}()
	require.Equal(t, "put k=", short(events.one()))
	cancel()
	require.ErrorIs(t, <-waited, context.Canceled)
}

func TestValidationErrorNamesTheInvalidParameter(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	for request, location := range map[string]string{
		"PUT /v1/state/k?wait=some":        "query.wait",
		"PUT /v1/state/k?wait=0":           "query.wait",
		"PUT /v1/state/k?wait=-1":          "query.wait",
		"PUT /v1/state/k?wait_timeout=5":   "query.wait_timeout",
		"PUT /v1/state/k?wait_timeout=11m": "query.wait_timeout",
		"PUT /v1/state/k?wait_timeout=-1s": "query.wait_timeout",
		"PUT /v1/state/k?ttl=5":            "query.ttl",
		"PUT /v1/state/k?ttl=999ms":        "query.ttl",
		"PUT /v1/state/k?expires=1h":       "query.expires",
		"PUT /v1/state/k?tll=5s":           "query.tll",
		"GET /v1/state?limit=0":            "query.limit",
		"GET /v1/state?limit=1001":         "query.limit",
		"GET /v1/state?limit=many":         "query.limit",
		"GET /v1/state?cursor=!":           "query.cursor",
		"GET /v1/state?cursor=" + base64.RawURLEncoding.EncodeToString(bytes.Repeat([]byte{255}, 255)): "query.cursor",
		"PUT /v1/state/k?ttl=1h&expires=2100-01-01T00:00:00Z":                                          "query.ttl",
		"GET /v1/state?cursor=AA":                          "query.cursor",
		"GET /v1/state?tombstones=perhaps":                 "query.tombstones",
		"GET /v1/members?status=ill":                       "query.status",
		"GET /v1/watch/state?since=-1":                     "query.since",
		"GET /v1/watch/state?since=99999999999999999999":   "query.since",
		"GET /v1/events?types=member,weather":              "query.types",
		"GET /v1/state/k?topic=" + strings.Repeat("t", 33): "query.topic",
	} {
		t.Run(request, func(t *testing.T) {
			method, path, _ := strings.Cut(request, " ")
			e := s.raw(method, path, "").problem(t)
			require.Equal(t, node.CodeValidation, e.Code)
			require.Equal(t, http.StatusUnprocessableEntity, e.Status)
			require.Equal(t, location, e.Errors[0].Location)
			require.NotEmpty(t, e.Errors[0].Message)
		})
	}
	e := s.raw("GET", "/v1/state?limit=0&tombstones=x&cursor="+strings.Repeat("c", 601), "").problem(t)
	require.Len(t, e.Errors, 3, "all faults at once")
	for _, f := range e.Errors {
		require.LessOrEqual(t, len(f.Value), maxEcho)
	}
}

func TestListPagesInOrder(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	var want []string
	for i := range 25 {
		key := fmt.Sprintf("app/%02d", i)
		want = append(want, key)
		_, err := s.client.Set(t.Context(), key, []byte("v"), WriteOptions{})
		require.NoError(t, err)
	}
	_, err := s.client.Set(t.Context(), "other", nil, WriteOptions{})
	require.NoError(t, err)

	var got []string
	pages, path := 0, "/v1/state?prefix=app/&limit=10"
	for cursor := ""; pages == 0 || cursor != ""; pages++ {
		page := object(t, s.raw("GET", path+"&cursor="+cursor, "").body)
		for _, item := range page["items"].([]any) {
			got = append(got, item.(map[string]any)["key"].(string))
		}
		cursor, _ = page["next_cursor"].(string)
	}
	require.Equal(t, 3, pages)
	require.Equal(t, want, got)

	first := object(t, s.raw("GET", path, "").body)
	_, err = s.client.Delete(t.Context(), "app/09", WriteOptions{}) // the entry that the cursor names
	require.NoError(t, err)
	second := object(t, s.raw("GET", path+"&cursor="+first["next_cursor"].(string), "").body)
	require.Equal(t, "app/10", second["items"].([]any)[0].(map[string]any)["key"])

	live, err := s.client.List(t.Context(), ListOptions{})
	require.NoError(t, err)
	require.Len(t, live, 25)
	all, err := s.client.List(t.Context(), ListOptions{Prefix: "app/", Tombstones: true})
	require.NoError(t, err)
	require.Len(t, all, 25)
	require.True(t, all[9].Deleted)
	require.Nil(t, all[9].Value)
	require.Nil(t, all[9].Text)
	none, err := s.client.List(t.Context(), ListOptions{Owner: testPeer(2).String()})
	require.NoError(t, err)
	require.Empty(t, none)
	require.JSONEq(t, `{"items":[],"next_cursor":null}`, s.raw("GET", "/v1/state?prefix=none", "").body)
}

func TestPageOfLargeValuesEndsEarly(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	for i := range 40 {
		_, err := s.client.Set(t.Context(), fmt.Sprintf("%02d", i), make([]byte, wire.MaxValue), WriteOptions{})
		require.NoError(t, err)
	}
	page := object(t, s.raw("GET", "/v1/state?limit=1000", "").body)
	require.Len(t, page["items"], pageBytes/wire.MaxValue)
	all, err := s.client.List(t.Context(), ListOptions{})
	require.NoError(t, err)
	require.Len(t, all, 40)
}

func TestDigestRouteReportsWhichMembersAgree(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	_, err := s.client.Set(t.Context(), "k", []byte("v"), WriteOptions{})
	require.NoError(t, err)
	d, err := s.client.Digest(t.Context())
	require.NoError(t, err)
	require.Equal(t, "main", d.Topic)
	require.Equal(t, 1, d.Keys)
	require.Len(t, d.Digest, 64)

	joinedNode(t, s.node, "n2")
	var all Agreements
	await(t, "n2 has the same state", func() bool {
		all, err = s.client.Ask(t.Context())
		return err == nil && all.Agree == 2
	})
	require.Equal(t, 2, all.Of)
	require.Equal(t, "n2", all.Members[0].Name)

	own := replica.Digest{Topic: "main", Fingerprint: [32]byte{1}}
	all, _ = onWire[Agreements](t, "GET /v1/digest", whitebox.AgreementsOf(own, []replica.Agreement{
		{Peer: testPeer(3), Digest: replica.Digest{Topic: "main"}, Behind: 1},
		{Peer: testPeer(2), Digest: own},
		{Peer: testPeer(4), Err: context.DeadlineExceeded},
	}, map[peer.ID]string{testPeer(2): "n2", testPeer(3): "twin", testPeer(4): "twin"}))
	require.Equal(t, "01"+strings.Repeat("00", 31), all.Digest.Digest)
	require.Equal(t, 2, all.Agree, "this node and n2")
	require.Equal(t, 4, all.Of)
	byName := map[string]Agreement{}
	for _, m := range all.Members {
		byName[m.Name+m.Error] = m
	}
	require.True(t, byName["n2"].Agrees)
	require.Equal(t, 1, byName["twin"].Behind)
	require.False(t, byName["twin"].Agrees)
	require.Nil(t, byName["twin"+context.DeadlineExceeded.Error()].Digest)
}

func TestPagesSkipTheKeysOfLayers(t *testing.T) {
	t.Parallel()
	n, client, _ := realNode(t)
	topic, err := n.Topic("")
	require.NoError(t, err)
	mutations := []gossipstate.Mutation{{Key: "a"}, {Key: "~/z"}}
	for i := range 2*listPage + 10 {
		mutations = append(mutations, gossipstate.Mutation{Key: fmt.Sprint(gossipstate.LayerPrefix, "test/", i)})
	}
	_, err = topic.Write(t.Context(), mutations...)
	require.NoError(t, err)
	values, err := client.List(t.Context(), ListOptions{})
	require.NoError(t, err)
	require.Equal(t, []string{"a", "~/z"}, keysOf(values))
	values, err = client.List(t.Context(), ListOptions{Prefix: gossipstate.LayerPrefix + "test/"})
	require.NoError(t, err)
	require.Len(t, values, 2*listPage+10)
}

func keysOf(values []Value) (keys []string) {
	for _, v := range values {
		keys = append(keys, v.Key)
	}
	return keys
}

func TestListWithoutValuesKeepsTheirSizes(t *testing.T) {
	t.Parallel()
	_, client, _ := realNode(t)
	_, err := client.Set(t.Context(), "app/color", []byte("teal"), WriteOptions{})
	require.NoError(t, err)
	want, err := client.Snapshot(t.Context(), "app/")
	require.NoError(t, err)
	require.Equal(t, "teal", string(want[0].Value))
	want[0].Value, want[0].Text = nil, nil
	got, err := client.WithoutValues().List(t.Context(), ListOptions{Prefix: "app/"})
	require.NoError(t, err)
	require.Equal(t, want, got)
}
