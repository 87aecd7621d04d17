package api_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
)

// inProcess calls handler directly and returns its response.
func inProcess(t *testing.T, handler http.Handler, method, path string) answer {
	t.Helper()
	rec := httptest.NewRecorder()
	handler.ServeHTTP(rec, httptest.NewRequestWithContext(t.Context(), method, "http://localhost"+path, nil))
	return answer{rec.Code, rec.Header(), rec.Body.String()}
}

func TestStatusMatchesItsDocumentedJSON(t *testing.T) {
	t.Parallel()
	info := node.Info{ID: testPeer(1), Name: "n1", Network: "lab", Profile: "local", Topics: []string{"main", "extra"}, Version: "0.1.0"}
	status := whitebox.StatusOf(node.Status{
		Info: info, Uptime: 3*time.Hour + 12*time.Minute, Joined: true, Peers: 7,
		Bootstrap: node.Bootstrap{Wanted: 2, Connected: 1, Failures: map[string]string{"/dns4/b1": "name not found"}},
		Members:   node.MemberCount{Alive: 12, Suspect: 1, Left: 2},
		State: []node.TopicStatus{
			{Topic: "members", Fingerprint: [32]byte{1}, MeshPeers: 4},
			{Topic: "main", Fingerprint: [32]byte{0x9c, 0x1e}, Owners: 12, Keys: 318, Tombstones: 14, Bytes: 1000, Agree: 12, Of: 12, MeshPeers: 2},
		},
		Work: node.WorkStatus{Enabled: true, Running: 1, Rate: math.Inf(1)},

		ClockOffset: new(-1500 * time.Millisecond),
		Counters:    []node.Metric{{Name: "p2pnode_x_total", Kind: node.Counter, Labels: map[string]string{"result": "ok"}, Value: 3}},
		Problems:    []node.Problem{{Level: "warn", Code: "member-suspected", Detail: "d", Hint: "h"}},
	})
	st, text := onWire[Status](t, "GET /v1/status", status)
	m := object(t, text)
	require.Equal(t, "p2pnode.status/v1", m["schema"])
	require.Equal(t, map[string]any{
		"id": testPeer(1).String(), "name": "n1", "version": "0.1.0", "uptime_seconds": json.Number("11520"),
	}, m["node"])
	require.Equal(t, json.Number("-1.5"), m["clock_offset_seconds"])
	require.Equal(t, "lab", m["network"].(map[string]any)["name"])
	require.Equal(t, []any{}, m["network"].(map[string]any)["authorities"])
	require.Equal(t, []any{}, m["work"])

	require.Equal(t, MemberCount{Alive: 12, Suspect: 1, Left: 2}, st.Members)
	require.Equal(t, "9c1e"+strings.Repeat("00", 30), st.State.Digest, "state is that of the first topic asked for")
	require.Equal(t, 12, st.State.Agree)
	require.Len(t, st.Topics, 2)
	require.Equal(t, StatusGossip{MeshPeers: 6, Topics: 2}, st.Gossip)
	require.Equal(t, "name not found", st.Bootstrap.Failures["/dns4/b1"])
	require.Equal(t, Metric{Name: "p2pnode_x_total", Kind: "counter", Labels: map[string]string{"result": "ok"}, Value: 3}, st.Counters[0])
	require.Equal(t, "member-suspected", st.Problems[0].Code)
	require.Equal(t, 7, st.Peers)
}

func TestStatusIsNotCachedAndFailsOnceTheNodeHasStopped(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	a := s.raw("GET", "/v1/status", "")
	require.Equal(t, http.StatusOK, a.status)
	require.Equal(t, "no-store", a.header.Get("Cache-Control"))
	require.NoError(t, s.node.Close())
	_, err := s.client.Status(t.Context())
	require.Equal(t, node.CodeStopped, codeOf(t, err))
}

func TestEmptyListsAreNotEncodedAsNull(t *testing.T) {
	s := serve(t, labNode(t, "n1"))
	status := s.raw("GET", "/v1/status", "").body
	require.NotContains(t, strings.Replace(status, `"clock_offset_seconds":null`, "", 1), "null", "a clock that is not known is no list")
	require.JSONEq(t, `{"items":[],"next_cursor":null}`, s.raw("GET", "/v1/peers", "").body)
	require.JSONEq(t, `{"items":[],"next_cursor":null}`, s.raw("GET", "/v1/jobs", "").body)
	require.NotContains(t, s.raw("GET", "/v1/digest", "").body, "members")
	require.Contains(t, s.raw("GET", "/v1/digest?all=1", "").body, `"members":[]`)
}

func TestNodeAndVersionRoutesDescribeTheNode(t *testing.T) {
	s := serve(t, labNode(t, "n1"))
	info, err := s.client.Node(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"main", "extra"}, info.Topics)
	own := s.node.Info()
	require.Equal(t, []string{fmt.Sprint(own.Listen[0], "/p2p/", own.ID)}, info.Addrs)
	require.Equal(t, []string{own.Listen[0].String()}, info.Listen)
	require.Contains(t, s.raw("GET", "/v1/node", "").body, `"started":"`+own.Started.UTC().Format("2006-01-02T15:04:05.000Z")+`"`)
	v, err := s.client.Version(t.Context())
	require.NoError(t, err)
	require.Equal(t, "0.1.0", v.Version)
	require.Equal(t, Protocol{1, 1, 1}, v.Protocol)
}

func TestPeersAreListedByID(t *testing.T) {
	t.Parallel()
	connected := []node.Peer{
		{ID: testPeer(3), Direction: "in", Transport: "tcp", Relayed: true},
		{
			ID: testPeer(2), Name: "n2", Direction: "out", Transport: "quic-v1", Mesh: []string{"main"},
			Addr: multiaddr.StringCast("/ip4/127.0.0.1/udp/4747/quic-v1"), Since: time.Unix(1_795_000_000, 0),
		},
	}
	ping := func(_ context.Context, id peer.ID) (node.Pong, error) {
		return node.Pong{RTT: map[peer.ID]time.Duration{testPeer(2): 11 * time.Millisecond}[id]}, nil
	}
	var listed any
	synctest.Test(t, func(t *testing.T) { listed = internals(t, idleNode).PeerPage(t.Context(), ping, connected, false) })
	page, _ := onWire[Page[Peer]](t, "GET /v1/peers", listed)
	peers := page.Items
	require.Len(t, peers, 2)
	require.Less(t, peers[0].ID, peers[1].ID)
	for _, p := range peers {
		if p.ID == testPeer(2).String() {
			require.InDelta(t, 0.011, *p.RTTSeconds, 1e-9)
			require.Equal(t, "direct", p.Path)
			require.Equal(t, []string{"main"}, p.Mesh)
		} else {
			require.Nil(t, p.RTTSeconds)
			require.Equal(t, "relay", p.Path)
			require.Equal(t, []string{}, p.Mesh)
			require.True(t, p.Since.IsZero())
		}
	}
}

func TestMembersAreFilteredByStatusAndTag(t *testing.T) {
	t.Parallel()
	inZone := func(zone string) func(*node.Config) {
		return func(cfg *node.Config) { cfg.Node.Tags = map[string]string{"zone": zone} }
	}
	s := serve(t, labNode(t, "n1", inZone("eu")))
	joinedNode(t, s.node, "n2", inZone("us"))
	require.NoError(t, joinedNode(t, s.node, "gone").Close())
	await(t, "n2 has its tag", func() bool { return memberNamed(t, s.node, "n2").Tags["zone"] != "" })
	await(t, "the status of the stopped node selects only that node", func() bool {
		// It is dead instead of left if its notice was late.
		all, err := s.client.Members(t.Context(), MemberFilter{Status: memberNamed(t, s.node, "gone").Status})
		return err == nil && len(all) == 1 && all[0].Name == "gone" && (all[0].Status == "left" || all[0].Status == "dead")
	})
	for name, c := range map[string]struct {
		filter MemberFilter
		want   []string
	}{
		"all":                {MemberFilter{}, []string{"n1", "n2", "gone"}},
		"alive with a tag":   {MemberFilter{Status: "alive", Tag: "zone=eu"}, []string{"n1"}}, // n2 may be suspect on a busy machine
		"with a tag":         {MemberFilter{Tag: "zone"}, []string{"n1", "n2"}},
		"with a tag's value": {MemberFilter{Tag: "zone=us"}, []string{"n2"}},
		"with an empty one":  {MemberFilter{Tag: "zone="}, nil},
		"of both":            {MemberFilter{Status: "left", Tag: "zone"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			all, err := s.client.Members(t.Context(), c.filter)
			require.NoError(t, err)
			var names []string
			for _, m := range all {
				names = append(names, m.Name)
			}
			require.ElementsMatch(t, c.want, names)
		})
	}
	for _, c := range []struct {
		tags []string
		want int
	}{{[]string{"zone", "zone=us"}, 1}, {[]string{"zone=us", "zone"}, 1}, {[]string{"zone", "absent"}, 0}} {
		page := object(t, s.raw("GET", "/v1/members?"+url.Values{"tag": c.tags}.Encode(), "").body)
		require.Len(t, page["items"], c.want, "every repeated tag must match: %v", c.tags)
	}
	require.NotContains(t, s.raw("GET", "/v1/members", "").body, `"story"`)
	m, err := s.client.Member(t.Context(), "gone")
	require.NoError(t, err)
	require.NotEmpty(t, m.Story)
	m, err = s.client.Member(t.Context(), "n1")
	require.NoError(t, err)
	require.True(t, m.Self)
	require.Equal(t, "0.1.0", m.Version)
}

func TestMemberMatchesItsDocumentedJSON(t *testing.T) {
	t.Parallel()
	received := func(m replica.Member, reach node.Reach, story []replica.Transition, phi ...float64) (MemberStory, string) {
		return onWire[MemberStory](t, "GET /v1/members/{id}", whitebox.MemberStoryOf(m, reach, time.Minute, story, phi))
	}
	self := replica.Member{ID: testPeer(1), Self: true, Status: "alive", Agent: "p2pnode/0.1.0", Generation: 1_795_000_000<<16 | 77}
	m, text := received(self, node.Reach{
		Addrs: []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/203.0.113.7/tcp/4747")}, Status: "public", Protocol: 1,
	}, nil)
	require.Equal(t, "0.1.0", m.Version)
	require.Equal(t, time.Unix(1_795_000_000, 0).UTC(), m.Began.Time)
	require.Equal(t, "public", m.Reachability)
	require.Equal(t, []string{"/ip4/203.0.113.7/tcp/4747"}, m.Addrs)
	require.Equal(t, new(1), m.Protocol)
	require.Equal(t, new(0), m.StateLag)
	require.Contains(t, text, `"suspected_by":[]`, "never null")
	require.Contains(t, text, `"phi_history":[]`)

	suspect := replica.Member{
		ID: testPeer(2), Status: "suspect", Phi: math.Inf(1), Generation: 1 << 60, Neighbour: true, ClockKnown: true, Clock: -2 * time.Minute,
	}
	m, text = received(suspect, node.Reach{}, []replica.Transition{
		{ID: suspect.ID, To: "alive", Reason: "first seen"},
		{ID: suspect.ID, From: "alive", To: "suspect", Phi: 9.1, Accusers: []peer.ID{testPeer(1)}, Timeout: 3200 * time.Millisecond},
	}, 0, 0.3, 9.1, math.Inf(1))
	require.Contains(t, text, `"generation":"1152921504606846976"`)
	require.Equal(t, Uint64(1<<60), m.Generation)
	require.Len(t, m.Story, 2)
	require.Equal(t, []string{testPeer(1).String()}, m.Story[1].Accusers)
	require.InDelta(t, 3.2, m.Story[1].Timeout, 0)
	require.InDelta(t, maxPhi, m.Phi, 0, "JSON has no infinity")
	require.True(t, m.ClockSkewed)
	require.Equal(t, []float64{0, 0.3, 9.1, maxPhi}, m.PhiHistory)
	require.InDelta(t, 2.1, m.PhiInterval, 0)
	require.Nil(t, m.Protocol)
	require.Nil(t, m.StateLag, "it differs, by how much its beats do not say")
	require.True(t, m.Began.IsZero(), "that generation tells no time")
	require.Contains(t, text, `"addrs":[]`)
}

func TestMemberIsFoundByIDNameOrSuffix(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	id := s.node.Info().ID.String()
	for _, who := range []string{id, "n1", id[len(id)-4:], id[len(id)-10:]} {
		m, err := s.client.Member(t.Context(), who)
		require.NoError(t, err, who)
		require.Equal(t, id, m.ID)
	}
	for who, code := range map[string]string{
		"nobody":             node.CodeUnknownMember,
		id[len(id)-3:]:       node.CodeUnknownMember, // shorter than 4
		testPeer(9).String(): node.CodeUnknownMember, // a valid ID of a non-member
		"a/b c":              node.CodeUnknownMember,
		"QmYyQSo1c1Ym7orWxLYvCrM2EmxFTANf8wXmmE7DWjhx5N": node.CodeBadPeerID, // not an Ed25519 key
	} {
		_, err := s.client.Member(t.Context(), who)
		require.Equal(t, code, codeOf(t, err), who)
	}
}

func TestSharedNameSelectsItsOnlyLiveMember(t *testing.T) {
	t.Parallel()
	members := []replica.Member{
		{Name: "pod", Status: "left"}, {Name: "pod", Status: "alive"}, {Name: "pod", Status: "dead"},
		{Name: "twin", Status: "alive"}, {Name: "twin", Status: "suspect"},
		{Name: "gone", Status: "left"}, {Name: "gone", Status: "dead"},
		{Status: "alive"},
	}
	for i := range members {
		members[i].ID = testPeer(byte(i))
	}
	pod, err := whitebox.FindMember(members, "pod")
	require.NoError(t, err)
	require.Equal(t, testPeer(1), pod, "the others of that name are gone")
	for who, code := range map[string]string{
		"twin": node.CodeAmbiguousPeer, // a suspect member may still be alive
		"gone": node.CodeAmbiguousPeer,
		"":     node.CodeUnknownMember, // not the member without a name
	} {
		_, err := whitebox.FindMember(members, who)
		require.Equal(t, code, codeOf(t, err), who)
	}
}

func TestEveryErrorOfTheNodeHasItsCode(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	for _, c := range []struct {
		err  error
		code string
	}{
		{replica.ErrReservedKey, node.CodeReservedKey},
		{replica.ErrStopped, node.CodeStopped},
		{replica.ErrIdentityConflict, node.CodeIdentityConflict},
		{replica.ErrNotFound, node.CodeNotFound},
		{&gossipstate.KeyError{Key: "k", Reason: "is odd"}, node.CodeBadKey},
		{&gossipstate.ValueTooLargeError{Size: 70000, Limit: 65536}, node.CodeValueTooLarge},
		{&gossipstate.QuotaError{What: "entries", Size: 4097, Limit: 4096}, node.CodeQuotaExceeded},
		{&replica.ConflictError{Key: "k", Have: 2, Want: 1}, node.CodeVersionConflict},
		{gossipstate.ErrClockExhausted, node.CodeClockExhausted},
		{syscall.ENOSPC, node.CodeDiskFull},
		{fmt.Errorf("%w: %w", replica.ErrNotStored, syscall.EROFS), node.CodeStoreUnreadable},
		{context.DeadlineExceeded, node.CodeTimeout},
		{node.NewError(node.CodeUnknownTopic, nil, "detail", "hint"), node.CodeUnknownTopic},
		{errors.New(strings.Repeat("surprise ", 50)), node.CodeInternal},
	} {
		var e *Error
		require.ErrorAs(t, whitebox.ServerOf(s.server).Fail(fmt.Errorf("put: %w", c.err), "k"), &e)
		require.Equal(t, c.code, e.Code)
		explained, known := node.Explain(c.code)
		require.True(t, known)
		require.Equal(t, explained.Status, e.Status, c.code)
		require.Equal(t, "k", e.Key)
	}
	e := s.raw("PUT", "/v1/state/k?topic=members", "v").problem(t)
	require.Equal(t, node.CodeReservedKey, e.Code)
	require.Equal(t, "k", e.Key)
	require.Equal(t, "/v1/state/k", e.Instance)
}

// withMetrics returns the handler of a server whose node has the given metrics.
func withMetrics(t *testing.T, metrics ...node.Metric) http.Handler {
	inside := internals(t, idleNode)
	*inside.Metrics = func() []node.Metric { return metrics }
	return *inside.Handler
}

func TestMetricsIncludeNodeAndAPI(t *testing.T) {
	t.Parallel()
	handler := withMetrics(t, []node.Metric{
		{Name: "p2pnode_members", Help: "Members.", Kind: node.Gauge, Labels: map[string]string{"status": "alive"}, Value: 12},
		{Name: "p2pnode_members", Help: "Members.", Kind: node.Gauge, Labels: map[string]string{"status": "dead"}, Value: 1},
		{Name: "p2pnode_work_nonces_total", Help: "Nonces.", Kind: node.Counter, Labels: map[string]string{"result": "done"}, Value: 1e10},
	}...)
	inProcess(t, handler, "GET", "/v1/version")
	inProcess(t, handler, "GET", "/none/of/these")
	text := inProcess(t, handler, "GET", "/metrics").body
	for _, line := range []string{
		"# TYPE p2pnode_members gauge", "# HELP p2pnode_members Members.",
		`p2pnode_members{status="alive"} 12`, `p2pnode_members{status="dead"} 1`,
		"# TYPE p2pnode_work_nonces_total counter", `p2pnode_work_nonces_total{result="done"} 1e+10`,
		`p2pnode_api_requests_total{code="200",method="GET",route="/v1/version"} 1`,
		`p2pnode_api_requests_total{code="404",method="other",route="none"} 1`,
		"p2pnode_api_streams 0", "# TYPE go_goroutines gauge",
	} {
		require.Contains(t, text, line+"\n")
	}
	require.NotContains(t, text, idleNode.Info().ID.String())
}

func TestBadMetricDoesNotHideTheOthers(t *testing.T) {
	t.Parallel()
	handler := withMetrics(t, node.Metric{Name: "p2pnode_ok", Help: "h", Value: 1}, node.Metric{Name: "bad name\xff", Help: "h", Value: 1})
	require.Contains(t, inProcess(t, handler, "GET", "/metrics").body, "p2pnode_ok 1\n")
}

func TestOpenAPIDescribesEveryPath(t *testing.T) {
	s := serve(t, idleNode)
	var group sync.WaitGroup
	for range 4 {
		group.Go(func() { s.raw("GET", "/openapi.json", "") })
	}
	group.Wait()
	a := s.raw("GET", "/openapi.json", "")
	require.Equal(t, "application/openapi+json", a.header.Get("Content-Type"))
	doc := object(t, a.body)
	require.Equal(t, "3.1.0", doc["openapi"])
	paths := doc["paths"].(map[string]any)
	for path, methods := range map[string][]string{
		"/livez": {"get"}, "/readyz": {"get"}, "/v1/health": {"get"}, "/v1/status": {"get"}, "/v1/node": {"get"}, "/v1/version": {"get"},
		"/v1/peers": {"get", "post"}, "/v1/peers/{id}": {"delete"}, "/v1/peers/{id}/ping": {"post"}, "/v1/netcheck": {"get", "post"}, "/v1/sim": {"get"},
		"/metrics": {"get"}, "/openapi.json": {"get"},
		"/v1/tokens": {"get", "post"}, "/v1/tokens/{name}": {"delete"},
		"/v1/queries/{name}": {"post"}, "/v1/handlers": {"get"},
		"/v1/topics": {"get"}, "/v1/topics/{topic}": {"delete", "put"},
		"/v1/node/tags": {"get", "patch"}, "/v1/coordinates": {"get"}, "/v1/rtt": {"get"},
		"/v1/members": {"get"}, "/v1/members/{id}": {"get"}, "/v1/events": {"get"},
		"/v1/watch/members": {"get"}, "/v1/reload": {"post"}, "/v1/node/log-levels": {"get", "patch"}, "/v1/debug": {"get"},
		"/v1/state": {"get", "delete"}, "/v1/state/{key}": {"get", "put", "delete"}, "/v1/watch/state": {"get"}, "/v1/digest": {"get"}, "/v1/txn": {"post"},
		"/v1/history": {"get"}, "/v1/history/revert": {"get"},
		"/v1/broadcast": {"get"}, "/v1/broadcast/{name}": {"post"}, "/v1/consumers": {"get"}, "/v1/consumers/{name}": {"put", "delete"}, "/v1/consumers/{name}/ack": {"post"},
		"/v1/jobs": {"get", "post"}, "/v1/jobs/{id}": {"get", "delete"}, "/v1/jobs/{id}/cancel": {"post"}, "/v1/jobs/{id}/events": {"get"},
		"/v1/mining":            {"get", "put"},
		"/v1/jobs/{id}/results": {"get"}, "/v1/jobs/{id}/retry": {"post"},
		"/v1/workers": {"get"}, "/v1/jobs/{id}/pause": {"post"}, "/v1/jobs/{id}/refuse": {"post"}, "/v1/jobs/{id}/resume": {"post"},
		"/v1/jobs/{id}/drain": {"post"},
		"/v1/rings":           {"get"}, "/v1/rings/{name}": {"get"}, "/v1/rings/{name}/keys/{key}": {"get"}, "/v1/rings/{name}/self": {"put", "delete"},
		"/v1/rings/{name}/ready": {"post"}, "/v1/watch/rings/{name}": {"get"},
		"/v1/aggregates": {"get"}, "/v1/aggregates/{name}": {"get", "put", "delete"}, "/v1/watch/aggregates/{name}": {"get"},
		"/v1/services": {"get"}, "/v1/services/{name}": {"get"}, "/v1/watch/services": {"get"},
		"/v1/node/services/{id}": {"put", "delete"}, "/v1/node/services/{id}/maintenance": {"put"}, "/v1/node/maintenance": {"put"},
		"/v1/node/services/{id}/check": {"put"},
		"/v1/sessions":                 {"post"}, "/v1/sessions/{id}": {"delete"}, "/v1/sessions/{id}/renew": {"post"}, "/v1/watch/locks": {"get"},
		"/v1/locks": {"get"}, "/v1/locks/{name}": {"get", "put", "delete"}, "/v1/locks/{name}/break": {"post"},
		"/v1/consensus": {"get"}, "/v1/consensus/voters/{peer}": {"put", "delete"}, "/v1/consensus/reset": {"post"}, "/v1/consensus/recover": {"post"},
		"/v1/access": {"get", "post"}, "/v1/stop": {"post"}, "/v1/proof/{key}": {"get"}, "/v1/export": {"get"}, "/v1/import": {"post"},
		"/v1/link": {"get"}, "/v1/config": {"get"}, "/v1/backup": {"get"}, "/v1/restore": {"post"},
		"/v1/access/log": {"get"}, "/v1/access/remove": {"post"}, "/v1/access/secret": {"post"},
		"/v1/access/invites": {"post"}, "/v1/access/invites/{id}": {"delete"},
	} {
		for _, method := range methods {
			op := paths[path].(map[string]any)[method].(map[string]any)
			require.NotEmpty(t, op["summary"], path)
			failure := op["responses"].(map[string]any)["default"].(map[string]any)["content"].(map[string]any)
			require.Contains(t, failure, "application/problem+json", path)
		}
		delete(paths, path)
	}
	require.Empty(t, paths)
	require.Contains(t, a.body, `"Event lost"`)
	value := doc["components"].(map[string]any)["schemas"].(map[string]any)["Value"].(map[string]any)["properties"].(map[string]any)
	require.Equal(t, "string", value["version"].(map[string]any)["type"])
	require.NotContains(t, a.body, "unpkg")
}

func TestUint64AcceptsOnlyDecimalStrings(t *testing.T) {
	text, err := json.Marshal(struct{ N Uint64 }{math.MaxUint64})
	require.NoError(t, err)
	require.JSONEq(t, `{"N":"18446744073709551615"}`, string(text))
	var v struct{ N Uint64 }
	require.NoError(t, json.Unmarshal(text, &v))
	require.Equal(t, Uint64(math.MaxUint64), v.N)
	for _, bad := range []string{`1`, `"-1"`, `"0x1"`, `"1e3"`, `""`, `" 1"`, `"18446744073709551616"`, `"1_000"`} {
		require.Error(t, json.Unmarshal([]byte(`{"N":`+bad+`}`), &v), bad)
	}
}

func TestTimeIsUTCWithMilliseconds(t *testing.T) {
	at := Time{time.Date(2026, 11, 22, 8, 24, 53, 292_999_999, time.FixedZone("", 3600))}
	text, err := json.Marshal([]Time{at, {}})
	require.NoError(t, err)
	require.Equal(t, `["2026-11-22T07:24:53.292Z",null]`, string(text))
	var back []Time
	require.NoError(t, json.Unmarshal(text, &back))
	require.True(t, back[0].Equal(at.Truncate(time.Millisecond)))
	require.True(t, back[1].IsZero())
	require.Error(t, json.Unmarshal([]byte(`["yesterday"]`), &back))
}
