package dashboard

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/nonce"
)

const origin = "http://127.0.0.1:4750"

// call sends a request to s. headers are pairs of a name and a value.
func call(s *Server, method, path, body string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, origin+path, strings.NewReader(body))
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	if host := r.Header.Get("Host"); host != "" {
		r.Host = host
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w
}

// signIn returns the query that admits a request to the server at host.
func signIn(t testing.TB, s *Server, host string) string {
	t.Helper()
	code := s.access.newCode(time.Now().Add(time.Hour)) // so that it outlasts a stall of the machine
	w := call(s, "POST", "/ui/api/login", `{"code":"`+code+`"}`, "Host", host)
	require.Equal(t, http.StatusOK, w.Code)
	require.Empty(t, w.Result().Cookies(), "a browser would send them to other ports")
	var body struct{ Token string }
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &body))
	return "?token=" + body.Token
}

func TestLoginCodeWorksOnceAndExpires(t *testing.T) {
	var a access
	now := time.Now()
	first, second := a.newCode(now), a.newCode(now)
	redeem := func(code string, after time.Duration) bool {
		_, ok := a.redeem(code, now.Add(after))
		return ok
	}
	assert.False(t, redeem("", 0))
	assert.True(t, redeem(first, CodeLifetime))
	assert.False(t, redeem(first, 0))
	assert.False(t, redeem(second, CodeLifetime+time.Second))
}

func TestDataNeedsTheTokenAndTheSameOrigin(t *testing.T) {
	s := New(Config{Write: true})
	token := signIn(t, s, "127.0.0.1:4750")
	for _, route := range []string{"GET session", "GET stream", "GET sim", "POST actions"} {
		method, name, _ := strings.Cut(route, " ")
		for _, c := range []struct {
			want    int
			query   string
			headers []string
		}{
			{http.StatusUnauthorized, "", nil},
			{http.StatusUnauthorized, "?token=wrong", nil},
			{http.StatusForbidden, token, []string{"Origin", "http://127.0.0.1:4751"}},
			{http.StatusForbidden, token, []string{"Origin", "null"}},
			{http.StatusForbidden, token, []string{"Sec-Fetch-Site", "same-site"}},
			{http.StatusMisdirectedRequest, token, []string{"Host", "other.example:4750"}},
		} {
			assert.Equal(t, c.want, call(s, method, "/ui/api/"+name+c.query, "{}", c.headers...).Code, "%s %v", route, c.headers)
		}
	}
	assert.Equal(t, http.StatusOK, call(s, "GET", "/ui/api/session"+token, "", "Origin", origin, "Sec-Fetch-Site", "same-origin").Code)

	page := call(s, "GET", "/ui/", "", "Sec-Fetch-Site", "cross-site")
	assert.Equal(t, http.StatusOK, page.Code)
	assert.Contains(t, page.Header().Get("Content-Security-Policy"), "default-src 'self';")
}

func TestActionsAreRefused(t *testing.T) {
	for _, c := range []struct {
		write      bool
		body, want string
	}{
		{false, `{"action":"set","key":"k"}`, "read-only"},
		{true, `{"action":"kill","node":"n1"}`, "outside a testnet"},
		{true, `{"act":"set"}`, "invalid request"},
		{true, `{"value":"` + strings.Repeat("x", maxBody) + `"}`, "too large"},
	} {
		s := New(Config{Write: c.write})
		w := call(s, "POST", "/ui/api/actions"+signIn(t, s, "127.0.0.1:4750"), c.body)
		assert.GreaterOrEqual(t, w.Code, http.StatusBadRequest)
		assert.Contains(t, w.Body.String(), c.want)
	}
}

func TestAChangeWithAConditionIsRefused(t *testing.T) {
	s := New(Config{Write: true})
	token, login := signIn(t, s, "127.0.0.1:4750"), `{"code":"`+s.access.newCode(time.Now().Add(time.Hour))+`"}`
	for _, header := range []string{"If-Match", "If-None-Match"} {
		for _, condition := range []string{"", "*", `"1"`, `"1", "2"`} {
			for path, body := range map[string]string{"login": login, "actions" + token: `{"action":"set","key":"k"}`} {
				w := call(s, "POST", "/ui/api/"+path, body, header, condition)
				assert.Equal(t, http.StatusBadRequest, w.Code)
				assert.Contains(t, w.Body.String(), header)
			}
		}
	}
	assert.Equal(t, http.StatusOK, call(s, "POST", "/ui/api/login", login).Code, "the code is still unused")
	assert.Equal(t, http.StatusOK, call(s, "GET", "/ui/", "", "If-None-Match", `"1"`).Code)
}

func TestOnlyNodesThatShowTheSameValuesAgree(t *testing.T) {
	same := api.Digest{Digest: "a"}
	assert.ElementsMatch(t, [][]string{{"1", "2"}, {"other"}, {"disputed"}, {"paused"}, {"silent"}}, groupsOf([]process{
		{ID: "1", State: "up", digest: same},
		{ID: "2", State: "up", digest: same},
		{ID: "other", State: "up", digest: api.Digest{Digest: "b"}},
		{ID: "disputed", State: "up", digest: api.Digest{Digest: "a", Disputed: true}},
		{ID: "without the topic", State: "up"},
		{ID: "paused", State: "paused"},
		{ID: "silent", State: "silent"},
		{ID: "killed", State: "killed"},
		{ID: "left", State: "left"},
	}))
}

func TestSimulationsAreBounded(t *testing.T) {
	const valid = "model=push&nodes=10&fanout=3&interval=200&latency=50&loss=10&failed=0"
	for change, want := range map[string]string{
		"":                         "",
		"nodes=10001":              "at most 10000 nodes",
		"model=p2pnode&nodes=1001": "at most 1000 nodes",
		"loss=-1":                  "loss must be a whole number",
		"fanout=0":                 "fanout",
	} {
		q, err := url.ParseQuery(change + "&" + valid) // the first value of a parameter counts
		require.NoError(t, err)
		if cfg, err := simConfig(q); want != "" {
			assert.ErrorContains(t, err, want)
		} else if assert.NoError(t, err) {
			assert.Equal(t, 0.1, cfg.Loss)
			assert.Equal(t, 200*time.Millisecond, cfg.Interval)
		}
	}
}

func TestJobMapShowsLeasedAndReportedCells(t *testing.T) {
	record := func(owner, part, value string) api.Value {
		return api.Value{Key: nonce.Prefix + nonce.JobID{}.String() + part, Owner: owner, Value: []byte(value)}
	}
	records := []api.Value{
		record("a", "/lease", `{"cells":"1"}`),
		record("b", "/done/0", `{"cells":"0:2"}`),
		record("c", "/done/0", `{"cells":"3:1000"}`),
		record("d", "/lease", "malformed"),
	}
	assert.Equal(t, []slot{{"reported", "b"}, {"leased", "a"}, {}, {"reported", "c"}}, slotsOf(4, records))
	assert.Equal(t, []slot{{"leased", "a"}, {}}, slotsOf(1000*maxSlots, records)[:2])
	assert.Empty(t, slotsOf(0, records))
}

// floodedNode is a node's API whose state stream has more changes than the dashboard reads.
func floodedNode(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != "/v1/watch/state" {
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, "{}")
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	for range 2 * maxChanges {
		fmt.Fprintf(w, "event: put\ndata: {\"value\":{\"key\":\"k\",\"text\":%q}}\n\n", strings.Repeat("é", 2*maxText))
	}
}

func TestTheNodeIsQueriedOnlyWhileAPageIsOpen(t *testing.T) {
	var requests, active atomic.Int64
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		active.Add(1)
		defer active.Add(-1)
		floodedNode(w, r)
	}))
	defer node.Close()
	client, err := api.NewClient("tcp://" + node.Listener.Addr().(*net.TCPAddr).String())
	require.NoError(t, err)
	defer client.Close()
	s := New(Config{Client: client})
	server := httptest.NewServer(s)
	defer server.Close()
	addr := server.Listener.Addr().String()
	stream := "ws://" + addr + "/ui/api/stream" + signIn(t, s, addr)
	require.Zero(t, requests.Load())

	conn, response, err := websocket.DefaultDialer.DialContext(t.Context(), stream, nil)
	require.NoError(t, err)
	defer response.Body.Close()
	defer conn.Close()
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(2*time.Minute)))
	seen := map[string]string{} // the last data of each event
	for seen["view"] == "" || seen["skipped"] == "" {
		var e struct {
			Name string
			Data json.RawMessage
		}
		require.NoError(t, conn.ReadJSON(&e), "the stream ended after %v", seen)
		seen[e.Name] = string(e.Data)
	}
	var last change
	require.NoError(t, json.Unmarshal([]byte(seen["change"]), &last))
	assert.Equal(t, strings.Repeat("é", maxText)+"…", *last.Text)

	conn.Close()
	// A stream gives up its place only after all of its goroutines have ended.
	require.Eventually(t, func() bool { return len(s.streams) == 0 && active.Load() == 0 }, time.Minute, 10*time.Millisecond)
}

func TestThePageIsSmall(t *testing.T) {
	size := 0
	require.NoError(t, fs.WalkDir(embedded, ".", func(path string, _ fs.DirEntry, err error) error {
		data, _ := embedded.ReadFile(path) // a directory has none
		size += len(data)
		return err
	}))
	t.Logf("%d bytes", size)
	assert.Less(t, size, 400_000)
}

func TestVendoredFilesMatchTheirHashes(t *testing.T) {
	files, err := fs.Glob(embedded, "web/vendor/*.js")
	require.NoError(t, err)
	var sums strings.Builder
	for _, path := range files {
		data, err := embedded.ReadFile(path)
		require.NoError(t, err)
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(data), strings.TrimPrefix(path, "web/vendor/"))
	}
	want, err := os.ReadFile("web/vendor/SHA256SUMS")
	require.NoError(t, err)
	assert.Equal(t, string(want), sums.String())
}
