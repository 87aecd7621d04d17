package api_test

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
)

// answerProbe makes a probe of s answer with the given checks.
func answerProbe(s *served, path string, checks ...node.Check) {
	replace(s.server, path, func(hc huma.Context) {
		status, body := whitebox.ProbeResult(checks...)
		hc.SetHeader("Content-Type", "application/json")
		hc.SetStatus(status)
		_ = whitebox.Encode(hc.BodyWriter(), body) // the client reports a failure
	})
}

func TestLivezIgnoresFailedReadinessChecks(t *testing.T) {
	t.Parallel()
	s := serve(t, idleNode)
	a := s.raw("GET", "/readyz", "")
	require.Equal(t, http.StatusServiceUnavailable, a.status)
	require.Equal(t, "application/json", a.header.Get("Content-Type"))
	h, err := s.client.Livez(t.Context())
	require.NoError(t, err)
	require.Equal(t, "ok", h.Status)
	require.Equal(t, "process", h.Checks[0].Name)
	require.Equal(t, http.StatusOK, s.raw("GET", "/livez", "").status)
}

func TestReadyzIs503WithTheReasonsWhileACheckFails(t *testing.T) {
	t.Parallel()
	s := serve(t, idleNode)
	started := node.Check{Name: "started", Status: node.CheckOK, Detail: "for 3 s"}
	full := node.Check{Name: "storage", Status: node.CheckFail, Detail: "no space left in /d", Hint: "free some space"}
	answerProbe(s, "/readyz", started, full)
	a := s.raw("GET", "/readyz", "")
	require.Equal(t, http.StatusServiceUnavailable, a.status)
	require.JSONEq(t, `{"status":"fail","checks":[{"name":"started","status":"ok","detail":"for 3 s"},
		{"name":"storage","status":"fail","detail":"no space left in /d","hint":"free some space"}]}`, a.body)
	h, err := s.client.Readyz(t.Context())
	require.Equal(t, node.CodeNotReady, codeOf(t, err))
	require.ErrorContains(t, err, "storage: no space left in /d")
	require.NotContains(t, err.Error(), "started")
	require.Len(t, h.Checks, 2, "the answer comes with the error")

	s = serve(t, idleNode)
	answerProbe(s, "/readyz", started, node.Check{Name: "storage", Status: node.CheckWarn, Detail: "2 MiB free of 1 GiB"})
	h, err = s.client.Readyz(t.Context())
	require.NoError(t, err, "a warning does not make it of no use")
	require.Equal(t, "warn", h.Status)
	require.Equal(t, http.StatusOK, s.raw("GET", "/readyz", "").status)
}

func TestHealthReportsWorstStatusAndHints(t *testing.T) {
	t.Parallel()
	a := serve(t, idleNode).raw("GET", "/v1/health", "")
	require.Equal(t, http.StatusOK, a.status, "the question was answered")
	require.Equal(t, "fail", object(t, a.body)["status"])

	_, body := whitebox.ProbeResult([]node.Check{
		{Name: "clock", Status: node.CheckWarn, Detail: "+61.0 s", Hint: "turn on NTP"},
		{Name: "membership", Status: node.CheckOK, Measure: &node.Measure{Name: "members_alive", Value: 12, Warn: 10, Fail: 8}},
		{Name: "bootstrap", Status: node.CheckFail, Detail: "0 of 1", Lines: []string{"/dns4/b1/tcp/4747: connection refused"}},
	}...)
	h, text := onWire[Health](t, "GET /v1/health", body)
	require.JSONEq(t, `{"status":"fail","checks":[{"name":"clock","status":"warn","detail":"+61.0 s","hint":"turn on NTP"},
		{"name":"membership","status":"ok","measure":{"name":"members_alive","value":12,"warn":10,"fail":8}},
		{"name":"bootstrap","status":"fail","detail":"0 of 1","lines":["/dns4/b1/tcp/4747: connection refused"]}]}`, text)
	require.Equal(t, "ok", Worst(nil))
	require.Equal(t, "warn", Worst(h.Checks[:2]))
}

// The first node of a network passes its checks although it has no peers.
func TestARealFirstNodeIsHealthyAndReadyAlone(t *testing.T) {
	t.Parallel()
	n, client, _ := realNode(t)
	h, err := client.Readyz(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"started", "identity", "storage", "sync"}, names(h.Checks))
	h, err = client.Health(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"identity", "storage", "sync", "clock", "membership", "bootstrap"}, names(h.Checks))
	for _, c := range h.Checks {
		if c.Name != "storage" { // this machine's disk may be nearly full
			require.Equal(t, "ok", c.Status, c)
		}
	}
	require.Equal(t, "key readable, mode 0600", h.Checks[0].Detail)
	require.Regexp(t, ` free of `, h.Checks[1].Detail)
	require.Equal(t, &Measure{"members_alive", 1, 1, 1}, h.Checks[4].Measure)
	m, err := client.Member(t.Context(), n.Info().ID.String())
	require.NoError(t, err)
	require.False(t, m.Began.IsZero())
}

// A node that reaches no peer is live but not ready, because it may lack the network's state.
func TestRealNodeWithoutItsBootstrapPeerIsLiveButNotReady(t *testing.T) {
	t.Parallel()
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir = t.TempDir()
	cfg.Network.Listen = []string{"/ip4/127.0.0.1/tcp/0"}
	cfg.Network.Bootstrap = []string{"/ip4/127.0.0.1/tcp/1/p2p/" + testPeer(1).String()}
	cfg.Work.Enabled = false
	n, client, start := serveReal(t, cfg)

	_, err := client.Livez(t.Context()) // before the node runs
	require.NoError(t, err)
	_, err = client.Readyz(t.Context())
	require.ErrorContains(t, err, "the node is starting: waiting up to 5s for the first sync; 0 of 1 bootstrap peers connected")
	h, err := client.Health(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"started", "identity", "storage", "bootstrap"}, names(h.Checks))
	start()
	<-n.Ready()
	_, err = client.Livez(t.Context())
	require.NoError(t, err)
	h, err = client.Readyz(t.Context())
	require.ErrorContains(t, err, "sync: no sync with a peer yet; 0 of 1 bootstrap peers connected")
	require.Equal(t, []string{"/ip4/127.0.0.1/tcp/1: connection refused (host up, nothing on that port)"}, h.Checks[3].Lines)
	h, err = client.Health(t.Context())
	require.NoError(t, err)
	require.Equal(t, "fail", h.Status)
	require.Regexp(t, `^0 of 1 bootstrap peers connected for \d+ s$`, h.Checks[5].Detail)
}

func names(checks []Check) (all []string) {
	for _, c := range checks {
		all = append(all, c.Name)
	}
	return all
}

func TestLivezFailsWhileTheEventLoopIsStuck(t *testing.T) {
	t.Parallel()
	s := serve(t, idleNode)
	answerProbe(s, "/livez", whitebox.ProcessCheck(time.Now(), errors.New("the event loop has been blocked for 31s")))
	require.Equal(t, http.StatusServiceUnavailable, s.raw("GET", "/livez", "").status)
	h, err := s.client.Livez(t.Context())
	require.ErrorContains(t, err, "process: the event loop has been blocked for 31s")
	require.Equal(t, "fail", h.Status)
}
