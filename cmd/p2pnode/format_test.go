package main

import (
	"bytes"
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
	"github.com/p2pnode/p2pnode/node/api"
)

func TestShortID(t *testing.T) {
	require.Equal(t, "12D3…979C", shortID("12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C"))
	require.Equal(t, "9c1e…40aa", shortHash("9c1e000000000000000000000000000000000000000000000000000000 40aa"))
	require.Equal(t, "short", shortID("short"), "what is short already stays whole")
	require.Equal(t, "", shortID(""))
	require.NotContains(t, shortID("\x1b[2Jaaaaaaaaaaaaaaaaaaa"), "\x1b")
}

func TestPlainEscapesTerminalControlCharacters(t *testing.T) {
	for in, want := range map[string]string{
		"teal":         "teal",
		"größe":        "größe",
		`{"max":40}`:   `{"max":40}`,
		"\x1b[31mred":  `\x1b[31mred`,
		"two\nlines":   `two\nlines`,
		"say \"hi\"\n": `say "hi"\n`,
		"\xff":         `\xff`,
		"a\u202eb":     `a\u202eb`,
	} {
		require.Equal(t, want, plain(in))
	}
}

func TestCellTruncatesAtRuneBoundaries(t *testing.T) {
	require.Equal(t, none, cell("", 10))
	require.Equal(t, "größ…", cell("größenwahn", 5))
	require.Equal(t, "größe", cell("größe", 5))
}

func TestSizeFormatsBytesWithBinaryUnits(t *testing.T) {
	for n, want := range map[int]string{0: "0 B", 1023: "1023 B", 1024: "1 KiB", 1126: "1.1 KiB", 1 << 20: "1 MiB", 1<<20 - 1: "1 MiB", 64 << 10: "64 KiB", 5 << 40: "5 TiB"} {
		require.Equal(t, want, size(n), "%d", n)
	}
}

func TestSpanFormatsDurationsInTheirLargestUnits(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0s", 180 * time.Millisecond: "180ms", 1800 * time.Millisecond: "1.8s", 9999 * time.Millisecond: "9.9s", 42 * time.Second: "42s",
		182 * time.Second: "3m02s", 3*time.Hour + 12*time.Minute: "3h12m", 120 * time.Hour: "5d", -time.Minute: "-1m00s",
	} {
		require.Equal(t, want, span(d), "%d", d)
	}
}

func TestShareablePrefersTheMostReachableAddress(t *testing.T) {
	var addrs []multiaddr.Multiaddr // ordered from worst to best
	for _, s := range []string{
		"/ip4/127.0.0.1/tcp/4747", "/ip4/127.0.0.1/udp/4747/quic-v1", "/ip4/192.168.1.2/tcp/4747", "/ip4/192.168.1.2/udp/4747/quic-v1",
		"/ip4/198.51.1.7/tcp/4747", "/ip4/198.51.1.7/udp/4747/quic-v1",
	} {
		addrs = append(addrs, multiaddr.StringCast(s))
		require.Equal(t, s, shareable(addrs).String())
	}
	slices.Reverse(addrs)
	require.Equal(t, addrs[0], shareable(addrs))
	require.Nil(t, shareable(nil))
}

func TestMemberCount(t *testing.T) {
	require.Equal(t, "12 alive, 1 suspect, 2 left", memberCount(api.MemberCount{Alive: 12, Suspect: 1, Left: 2}))
	require.Equal(t, "0 alive, 1 dead", memberCount(api.MemberCount{Dead: 1}))
	require.Equal(t, "0 alive", memberCount(api.MemberCount{}))
}

func TestAgeFormatsPastZeroAndFutureTimes(t *testing.T) {
	now := time.Date(2026, 11, 22, 7, 24, 53, 0, time.UTC)
	require.Equal(t, none, age(time.Time{}, now))
	require.Equal(t, "9s", age(now.Add(-9*time.Second), now)[:2])
	require.Equal(t, "now", age(now.Add(time.Hour), now), "the writer's clock is ahead")
}

func TestNumberAndRateFormatting(t *testing.T) {
	require.Equal(t, "4 294 967 296", group(1<<32))
	require.Equal(t, "999", group(999))
	require.Equal(t, "1 000", group(1000))
	require.Equal(t, "18.90 Mn/s", rate(18.9e6))
	require.Equal(t, none, rate(0))
	require.Equal(t, "61.4 %", share(614, 1000))
	require.Equal(t, "99.9 %", share(1<<32-1, 1<<32), "100 % is all of it")
	require.Equal(t, "0.1 %", share(1, 1<<32))
	require.Equal(t, "100.0 %", share(5, 5))
	require.Equal(t, none, share(0, 0))
}

func TestCount64ParsesSuffixesAndPowers(t *testing.T) {
	for in, want := range map[string]uint64{"1": 1, "4096": 4096, "64Ki": 64 << 10, "1Mi": 1 << 20, "1M": 1e6, "2^24": 1 << 24, "2Gi": 2 << 30, "17592186044415Mi": 17592186044415 << 20} {
		var n count64
		require.NoError(t, n.Set(in))
		require.Equal(t, want, uint64(n))
	}
	for _, in := range []string{"", "0", "-1", "1m", "1.5", "17592186044416Mi", "18446744073709551616", "Mi"} {
		var n count64
		require.Error(t, n.Set(in), in)
	}
}

func TestEditDistance(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want int
	}{
		{"", "", 0}, {"", "abc", 3}, {"members", "members", 0}, {"memebrs", "members", 1}, {"bootsrap", "bootstrap", 1}, {"kitten", "sitting", 3},
	} {
		require.Equal(t, c.want, display.Edits(c.a, c.b), "%s %s", c.a, c.b)
		require.Equal(t, c.want, display.Edits(c.b, c.a), "%s %s", c.b, c.a)
	}
	require.Equal(t, "", display.Closest("frobnicate", []string{"run", "status"}))
	require.Equal(t, "rm", display.Closest("rn", []string{"rm", "list"}))
}

func TestTablesLineUp(t *testing.T) {
	var out bytes.Buffer
	a := &app{out: &out, err: &out}
	rtt := 0.011
	now := time.Date(2026, 11, 22, 7, 24, 53, 0, time.UTC)
	require.NoError(t, a.showPeers([]api.Peer{
		{ID: "12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zoffmSx", Name: "n2", Direction: "out", Transport: "quic-v1", Path: "direct",
			RTTSeconds: &rtt, Mesh: []string{"main", "members"}, Agent: "p2pnode/0.4.0", Since: api.Time{Time: now.Add(-3 * time.Hour)},
			Why: []string{"bootstrap", "beats"}},
		{ID: "12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zofLgRt", Direction: "in", Transport: "tcp", Path: "relay", Since: api.Time{Time: now}},
	}, false, now))
	require.Equal(t, ""+
		"PEER       NAME  DIR  TRANSPORT  PATH    RTT   MESH          AGENT          AGE    TREES  WHY\n"+
		"12D3…fmSx  n2    out  quic-v1    direct  11ms  main,members  p2pnode/0.4.0  3h00m  -      bootstrap,beats\n"+
		"12D3…LgRt  -     in   tcp        relay   -     -             -              now    -      -\n"+
		"2 peers (1 direct, 1 relayed)\n", out.String())
}

func TestPeersShowHowTheTreesUseEachConnection(t *testing.T) {
	var out bytes.Buffer
	a := &app{out: &out, err: &out}
	peers := []api.Peer{{ID: "ordinary"}, {ID: "near", Shortcut: true}, {ID: "relayed", Avoided: true}, {ID: "both", Shortcut: true, Avoided: true}}
	require.NoError(t, a.showPeers(peers, true, time.Now()))
	trees := map[string]string{}
	for _, line := range strings.Split(out.String(), "\n")[:1+len(peers)] {
		cells := strings.Fields(line)
		trees[cells[0]] = cells[len(cells)-2]
	}
	require.Equal(t, map[string]string{"PEER": "TREES", "ordinary": "-", "near": "shortcut", "relayed": "avoided", "both": "avoided"}, trees)
}

func TestControlCharactersInMemberFieldsAreEscaped(t *testing.T) {
	var out bytes.Buffer
	a := &app{out: &out, err: &out}
	m := api.Member{ID: "12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C", Name: "\x1b[2J", Status: "alive", Tags: map[string]string{"zone": "\a"}, Agent: "\r", Version: "\x00"}
	require.NoError(t, a.showMembers([]api.Member{m}, memberView{full: true, now: time.Now()}))
	require.NoError(t, a.showMember(api.MemberStory{Member: m}, time.Now()))
	require.NotRegexp(t, "[\x00-\x08\x0b-\x1f]", out.String())
}

func TestAMemberThatSignedTwoHistoriesIsMarked(t *testing.T) {
	var out bytes.Buffer
	a := &app{out: &out, err: &out}
	honest := api.Member{ID: "12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C", Name: "n1", Status: "alive", Self: true}
	liar := api.Member{ID: "12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zofLgRt", Name: "n2", Status: "alive", Equivocated: true}
	require.NoError(t, a.showMembers([]api.Member{honest}, memberView{now: time.Now()}))
	require.NotContains(t, out.String(), "!")
	out.Reset()
	require.NoError(t, a.showMembers([]api.Member{honest, liar}, memberView{now: time.Now()}))
	require.Regexp(t, `n2 +12D3…LgRt +alive ! +`, out.String())
	require.Contains(t, out.String(), "\n! 1 member signed conflicting states with the same version\n")
	out.Reset()
	require.NoError(t, a.showMember(api.MemberStory{Member: liar}, time.Now()))
	require.Contains(t, out.String(), "conflicting states")
}

// Programs parse the last line of work submit --wait --json.
func TestJobResultAsJSON(t *testing.T) {
	var out bytes.Buffer
	a := &app{out: &out, err: &out, json: true, command: "work-watch"}
	j := api.Job{ID: "ab12", State: api.JobDone, Done: 3, Total: 1 << 60}
	j.Found = []api.Found{{Nonce: 2083236893, Hash: "000000000019d668", Worker: "12D3KooW"}}
	require.NoError(t, a.finish(j))
	require.Equal(t, `{"type":"result","job":"ab12","state":"done","found":[{"nonce":"2083236893","hash":"000000000019d668"}],"done":"3","total":"1152921504606846976","schema":"p2pnode.work-watch/v1"}`+"\n", out.String())

	out.Reset()
	j.State, j.Found = api.JobExhausted, nil
	err := a.finish(j)
	require.Equal(t, 4, explain(err, a).Exit)
	require.Contains(t, out.String(), `"state":"exhausted","found":[],`)

	j.State = api.JobCanceled
	require.Equal(t, 5, explain(a.finish(j), a).Exit)
}

func TestRunningJobShowsNetworkRateAndRemainingTime(t *testing.T) {
	var out bytes.Buffer
	a := &app{out: &out}
	all, left := 3e6, 90.0
	j := api.Job{State: api.JobRunning, Rate: 1e6, NetworkRate: &all, ETASeconds: &left, Workers: 3}
	require.NoError(t, a.showJob(t.Context(), j, &names{byID: map[string]string{"": "n1"}}))
	require.Contains(t, out.String(), "leased by 3 workers, "+rate(all)+", ETA "+span(90*time.Second)+"\n")
}

func TestAPIErrorsMapToExitCodes(t *testing.T) {
	a := &app{}
	require.Equal(t, 8, explain(&api.Error{Code: "version-conflict", Status: 412}, a).Exit)
	require.Equal(t, 2, explain(&api.Error{Code: "of-a-newer-node", Status: 400}, a).Exit)
	require.Equal(t, 1, explain(&api.Error{Code: "of-a-newer-node", Status: 500}, a).Exit)
	require.Equal(t, 7, explain(context.DeadlineExceeded, a).Exit)
	require.Equal(t, 2, explain(&api.ListenError{Addr: "x", Detail: "y"}, a).Exit)
	require.Contains(t, explain(&api.UnreachableError{Addr: "https://x:1", Err: &net.DNSError{Err: "no such host", Name: "x"}}, a).Detail, "no such host")
	require.Equal(t, 8, explain(&api.ListenError{Addr: "x", Detail: "y", InUse: true, Err: context.Canceled}, a).Exit)
}

func TestClockOffsetNeverShowsNegativeZero(t *testing.T) {
	for want, s := range map[string]float64{"+0s": -0.0004, "-1.2s": -1.2, "+12ms": 0.012} {
		require.Equal(t, want, offset(&s))
	}
	require.Equal(t, none, offset(nil))
}
