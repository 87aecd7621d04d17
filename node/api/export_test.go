package api_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// snapshotOf returns the signed state of an owner whose key is derived from seed.
func snapshotOf(t testing.TB, seed byte, mutations ...gossipstate.Mutation) *replica.Snapshot {
	t.Helper()
	state, owner := signedBy(t, seed, mutations...)
	var updates [][]byte
	for _, u := range state.Updates(wire.Want{Owner: owner}, wire.MaxFrame) {
		updates = append(updates, wire.MarshalUpdate(&u))
	}
	s, err := replica.OpenSnapshot("lab", "main", updates, time.UnixMilli(1_795_000_000_000).UTC())
	require.NoError(t, err)
	return s
}

// largest returns the state of an owner at its limits of entries and bytes.
func largest(t testing.TB) *replica.Snapshot {
	t.Helper()
	var m []gossipstate.Mutation
	rng := rand.New(rand.NewPCG(0, 0))
	for i := range wire.MaxEntries {
		value := make([]byte, wire.MaxBytes/wire.MaxEntries-len("key-0000"))
		for j := range value {
			value[j] = byte(rng.Uint32())
		}
		m = append(m, gossipstate.Mutation{Key: fmt.Sprintf("key-%04d", i), Value: value})
	}
	return snapshotOf(t, 4, m...)
}

// inParts returns a state that is large enough to need two updates.
func inParts(t testing.TB) *replica.Snapshot {
	t.Helper()
	var m []gossipstate.Mutation
	for i := range 5 {
		m = append(m, gossipstate.Mutation{Key: fmt.Sprint("key-", i), Value: make([]byte, wire.MaxValue)})
	}
	return snapshotOf(t, 3, m...)
}

// threeOwners returns three states on the topic main, and their export.
func threeOwners(t *testing.T) ([]*replica.Snapshot, string) {
	owners := []*replica.Snapshot{
		snapshotOf(t, 1, someKeys()...), snapshotOf(t, 2, gossipstate.Mutation{Key: "a", Value: []byte("1")}), inParts(t),
	}
	return owners, exportOf(t, owners...)
}

// exportOf returns the export of a node that has only the given owners.
func exportOf(t testing.TB, owners ...*replica.Snapshot) string {
	var out strings.Builder
	require.NoError(t, whitebox.WriteSnapshots(&out, idleNode.Info(), replica.ExportOptions{}, func(yield func(*replica.Snapshot, error) bool) {
		for _, owner := range owners {
			if !yield(owner, nil) {
				return
			}
		}
	}))
	return out.String()
}

// exported returns the states that c exports.
func exported(t *testing.T, c *Client, prefix string) []*replica.Snapshot {
	t.Helper()
	var out bytes.Buffer
	require.NoError(t, c.Export(t.Context(), prefix, &out))
	owners, bad, err := readExport(&out)
	require.NoError(t, err)
	require.Empty(t, bad)
	return owners
}

// importable serves a node, and returns three states that it can import. The first is its own, by which it recognizes its network.
// The others are new to it: those of a stopped node on the topics members and main, where that node has set k.
func importable(t *testing.T) (*served, []*replica.Snapshot) {
	s, other := serve(t, labNode(t, "n1")), serve(t, labNode(t, "n2"))
	set(t, other.client, "k", "v")
	for i := range 5 { // enough for two updates
		set(t, other.client, fmt.Sprint("large/", i), strings.Repeat("x", wire.MaxValue))
	}
	owners := append(exported(t, s.client, "")[:1], exported(t, other.client.WithTopic("main"), "")...)
	require.Len(t, owners, 3)
	require.NoError(t, other.node.Close())
	return s, owners
}

type recorderWithDeadline struct{ *httptest.ResponseRecorder }

func (recorderWithDeadline) SetWriteDeadline(time.Time) error { return nil }

// lines splits an export into lines, keeping the line endings.
func lines(export string) []string { return slices.Collect(strings.Lines(export)) }

// readExport reads a whole export. bad describes the lines that failed verification.
func readExport(in io.Reader) (owners []*replica.Snapshot, bad []string, err error) {
	r, err := NewExportReader(in)
	if err != nil {
		return nil, nil, err
	}
	for {
		s, err := r.Next()
		var line *LineError
		switch {
		case errors.Is(err, io.EOF):
			return owners, bad, nil
		case errors.As(err, &line):
			bad = append(bad, line.Error())
			if line.Fatal {
				return owners, bad, nil
			}
		case err != nil:
			return owners, bad, err
		default:
			owners = append(owners, s)
		}
	}
}

func TestExportIsReadBackAsItWasSigned(t *testing.T) {
	t.Parallel()
	signed, export := threeOwners(t)
	require.Len(t, lines(export), 5)
	owners, bad, err := readExport(iotest.OneByteReader(strings.NewReader(export)))
	require.NoError(t, err)
	require.Empty(t, bad)
	require.Equal(t, signed, owners)
	require.Len(t, owners[2].Updates(), 2, "it takes two parts")
	require.Regexp(t, `^\{"schema":"p2pnode.export/v1","network":"lab","topic":"","prefix":"","node":"12D3KooW\w+","exported":"20\d\d-.*Z"\}\n$`, lines(export)[0])
	require.Regexp(t, `^\{"schema":"p2pnode.update/v1","network":"lab","topic":"main","owner":"12D3KooW\w+","generation":"1152921504606846976","version":"1","heard":"1795000000000","updates":\["[^"]+"\]\}\n$`, lines(export)[2])
	require.Equal(t, `{"schema":"p2pnode.export-end/v1","owners":"3"}`+"\n", lines(export)[4])
	again, _, err := readExport(strings.NewReader(strings.TrimSuffix(export, "\n")))
	require.NoError(t, err)
	require.Equal(t, owners, again, "the last line end may be missing")
}

func TestLargestOwnerFitsInOneExportLine(t *testing.T) {
	t.Parallel()
	owner := largest(t)
	export := exportOf(t, owner)
	require.Less(t, len(lines(export)[1]), MaxExportLine*3/4)
	require.Less(t, len(owner.Updates()), replica.MaxParts)
	read, bad, err := readExport(strings.NewReader(export))
	require.NoError(t, err)
	require.Empty(t, bad)
	require.Equal(t, owner.Digest(), read[0].Digest())
	require.Equal(t, owner.Updates(), read[0].Updates())
}

func TestExportSelectsByTopicAndPrefix(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	extra := s.client.WithTopic("extra")
	set(t, s.client, "app/k", "1")
	set(t, extra, "app/k", "2")
	var topics []string
	for _, owner := range exported(t, extra, "app/") {
		topics = append(topics, owner.Topic())
	}
	require.Equal(t, []string{"members", "extra"}, topics)
	require.Empty(t, exported(t, extra, "other/"))
	err := s.client.WithTopic("none").Export(t.Context(), "", io.Discard)
	require.Equal(t, node.CodeUnknownTopic, codeOf(t, err))
	require.Equal(t, http.StatusUnprocessableEntity, s.raw("GET", "/v1/export?owner=n1", "").status)
	require.Empty(t, s.raw("HEAD", "/v1/export", "").body)
}

func TestTruncatedExportIsAnError(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	require.ErrorIs(t, s.client.Export(t.Context(), "", failing{}), errFailing)
	require.NoError(t, s.node.Close())
	require.ErrorIs(t, s.client.Export(t.Context(), "", io.Discard), apiclient.ErrStreamEnded)

	owners, _ := threeOwners(t)
	var out bytes.Buffer
	err := whitebox.WriteSnapshots(&out, idleNode.Info(), replica.ExportOptions{}, sending(replica.ErrStopped, owners...)(t.Context()))
	require.ErrorIs(t, err, replica.ErrStopped)
	_, bad, err := readExport(&out)
	require.NoError(t, err)
	require.Equal(t, []string{"line 4: the end of the file is missing: export again, or use the lines that are present"}, bad)
}

var errFailing = errors.New("no room")

type failing struct{}

func (failing) Write([]byte) (int, error) { return 0, errFailing }
func (failing) Read([]byte) (int, error)  { return 0, errFailing }

func TestInvalidExportLinesAreReported(t *testing.T) {
	t.Parallel()
	_, export := threeOwners(t)
	edit := func(line int, change func(string) string) string {
		all := lines(export)
		all[line-1] = change(all[line-1])
		return strings.Join(all, "")
	}
	replace := func(line int, old, with string) string {
		return edit(line, func(s string) string {
			require.Contains(t, s, old)
			return strings.Replace(s, old, with, 1)
		})
	}
	for _, tt := range []struct{ what, export, want string }{
		{"another network", replace(3, `"network":"lab"`, `"network":"prod"`), `line 3: network: "prod" differs from that of the first line, "lab"`},
		{"another topic", replace(3, `"topic":"main"`, `"topic":"extra"`), "line 3: bad signature: digest of 8139770e on lab/extra"},
		{"another owner", replace(3, `"owner":"12D3KooW`, `"owner":"12D3KooX`), "line 3: owner: it is signed by"},
		{"another generation", replace(3, `"generation":"1`, `"generation":"2`), "line 3: generation: the digest has"},
		{"another version", replace(3, `"version":"1"`, `"version":"2"`), "line 3: version: the digest has 1, not 2"},
		{"another schema", replace(3, "p2pnode.update/v1", "p2pnode.update/v2"), `line 3: schema: "p2pnode.update/v2" is not p2pnode.update/v1`},
		{"an unknown field", replace(3, `"heard"`, `"herd"`), `line 3: has an unknown field "herd"`},
		{"no parts", edit(3, func(s string) string { return s[:strings.Index(s, "[")] + "[]}\n" }), "line 3: malformed"},
		{"a part missing", edit(4, func(s string) string { return s[:strings.LastIndex(s, ",")] + "]}\n" }), "line 4: malformed"},
		{"parts in another order", edit(4, swapParts), "line 4: malformed"},
		{"no base64", replace(3, `"updates":["`, `"updates":["!`), "line 3: updates: part 1: must be base64"},
		{"a number as update", replace(3, `"updates":["`, `"updates":[1,"`), "line 3: updates: must be a list of strings"},
		{"no comma between updates", edit(4, func(s string) string { i := strings.LastIndex(s, ","); return s[:i] + s[i+1:] }), "line 4: updates: must be a list of strings"},
		{"a comma after the updates", replace(3, `"]`, `",]`), "line 3: is not JSON"},
		{"updates twice", replace(3, `]}`, `],"updates":[]}`), "line 3: updates: appears twice"},
		{"a long update", replace(3, `"updates":["`, `"updates":["`+strings.Repeat("A", MaxExportLine)), "line 3: has an update that is longer than 4 MiB"},
		{"not JSON", edit(3, func(string) string { return "{nonsense}\n" }), "line 3: is not JSON"},
		{"text after an empty line", edit(3, func(s string) string { return "\ntext\n" + s }), "line 4: is not a JSON object"},
		{"a line cut after its brace", edit(3, func(string) string { return "{\n" }), "line 3: ends too early"},
		{"a comma in the last line", replace(5, "}", ",}"), "line 5: is not JSON"},
		{"a line too few", edit(3, func(string) string { return "" }), "line 4: the export should have 3 owners but has 2"},
		{"a line twice", edit(3, func(s string) string { return s + s }), "line 6: the export should have 3 owners but has 4"},
		{"cut in a line", export[:len(export)-60], "line 4: ends too early: the file is truncated"},
		{"cut behind a line", strings.Join(lines(export)[:3], ""), "line 3: the end of the file is missing"},
		{"two exports", export + export, "line 6: follows the last line of the export"},
		{"too long", edit(3, func(string) string { return strings.Repeat("x", MaxExportLine+1) + "\n" }), "line 3: is longer than 4 MiB"},
	} {
		t.Run(tt.what, func(t *testing.T) {
			_, bad, err := readExport(strings.NewReader(tt.export))
			require.NoError(t, err)
			require.NotEmpty(t, bad)
			require.Contains(t, bad[0], tt.want)
		})
	}
	for _, tt := range []struct{ export, want string }{
		{"", "line 1: the file is empty"},
		{strings.Join(lines(export)[1:], ""), `line 1: not an export header: schema "p2pnode.update/v1" is not p2pnode.export/v1`},
		{"hello\n", `line 1: not an export header: schema "" is not p2pnode.export/v1`},
		{"{\x00\"\x00s\x00\n\x00", "save the file as UTF-8"},
		{export[:40], "line 1: ends too early"},
	} {
		_, _, err := readExport(strings.NewReader(tt.export))
		require.ErrorContains(t, err, tt.want)
	}
}

// swapParts exchanges the first two parts of a line.
func swapParts(line string) string {
	open := strings.Index(line, "[") + 1
	all := strings.Split(line[open:strings.Index(line, "]")], ",")
	all[0], all[1] = all[1], all[0]
	return line[:open] + strings.Join(all, ",") + "]}\n"
}

// Flipping any bit of an owner's line must never yield a state other than the signed one.
func TestNoBitOfAnExportedOwnerCanBeChanged(t *testing.T) {
	t.Parallel()
	want := snapshotOf(t, 2, gossipstate.Mutation{Key: "a", Value: []byte("1")})
	all := lines(exportOf(t, want))
	signed := all[1]
	for i := range 8 * (len(signed) - 1) {
		line := []byte(signed[:len(signed)-1])
		line[i/8] ^= 1 << (i % 8)
		owners, _, err := readExport(strings.NewReader(all[0] + string(line) + "\n" + all[2]))
		require.NoError(t, err)
		for _, s := range owners {
			require.Equal(t, want.Digest(), s.Digest(), "bit %d", i)
			require.Equal(t, want.Updates(), s.Updates(), "bit %d", i)
			require.NotEqual(t, want.Heard(), s.Heard(), "bit %d: only this field is not signed", i)
		}
	}
}

func TestImportReportsTheResultOfEachLine(t *testing.T) {
	t.Parallel()
	s, owners := importable(t)
	all := lines(exportOf(t, slices.Insert(owners, 1, snapshotOf(t, 2, gossipstate.Mutation{Key: "a"}))...))
	all[2] = strings.Replace(all[2], `"version":"1"`, `"version":"9"`, 1)
	for _, dryRun := range []bool{true, false} {
		_, err := s.client.Get(t.Context(), "k", "")
		require.Equal(t, node.CodeNotFound, codeOf(t, err))
		report, err := s.client.Import(t.Context(), strings.NewReader(strings.Join(all, "")), dryRun)
		require.NoError(t, err)
		require.False(t, report.Complete())
		require.Equal(t, ImportReport{
			Schema: "p2pnode.import/v1", DryRun: dryRun, Network: "lab", Applied: 2, Stale: 1, Bad: 1,
			Problems: []ImportProblem{{Line: 3, Result: "bad", Detail: "version: the digest has 1, not 9"}},
		}, report)
	}
	require.Equal(t, "v", s.raw("GET", "/v1/state/k?raw=true", "").body)

	require.NoError(t, s.node.Close())
	_, err := s.client.Import(t.Context(), strings.NewReader(strings.Join(all, "")), false)
	require.Equal(t, node.CodeStopped, codeOf(t, err))
}

func TestImportSuggestsAFixForEachRejection(t *testing.T) {
	t.Parallel()
	owner := snapshotOf(t, 1, someKeys()...)
	for _, tt := range []struct {
		result replica.ImportResult
		err    error
		want   ImportProblem
	}{
		{replica.ImportForgotten, nil, ImportProblem{Result: "forgotten", Detail: "membership.forget_after"}},
		{replica.ImportOwnerUnknown, nil, ImportProblem{Result: "owner_unknown", Detail: "line for the topic members first"}},
		{replica.ImportOwnChanged, nil, ImportProblem{Result: "own_changed", Detail: "a later process of this node"}},
		{replica.ImportRefused, gossipstate.ErrLimit, ImportProblem{Result: "refused", Detail: gossipstate.ErrLimit.Error()}},
		{"", &replica.UnknownTopicError{Topic: "main"}, ImportProblem{Result: "unknown_topic", Detail: "p2pnode topics join main"}},
	} {
		reported, err := whitebox.ReportLine(2, owner, tt.result, tt.err)
		require.NoError(t, err)
		report := reported.(*ImportReport)
		require.Len(t, report.Problems, 1)
		p := report.Problems[0]
		require.Equal(t, tt.want.Result, p.Result)
		require.Equal(t, 2, p.Line)
		require.Equal(t, "main", p.Topic)
		require.Equal(t, owner.Owner().String(), p.Owner)
		require.Contains(t, p.Detail, tt.want.Detail)
		counts := map[replica.ImportResult]int{
			replica.ImportStale: report.Stale, replica.ImportForgotten: report.Forgotten, replica.ImportOwnerUnknown: report.OwnerUnknown,
			replica.ImportOwnChanged: report.OwnChanged, replica.ImportRefused: report.Refused,
			"unknown_topic": report.UnknownTopic, "bad": report.Bad,
		}
		require.Equal(t, 1, counts[replica.ImportResult(tt.want.Result)], tt.want.Result)
	}
	_, err := whitebox.ReportLine(2, owner, "", replica.ErrStopped)
	require.ErrorIs(t, err, replica.ErrStopped)
}

func TestImportThatCannotBeStoredIsExplained(t *testing.T) {
	t.Parallel()
	err := internals(t, idleNode).FailFlush(fmt.Errorf("%w: %w", replica.ErrNotStored, syscall.ENOSPC))
	require.Equal(t, node.CodeDiskFull, codeOf(t, err))
	require.ErrorContains(t, err, "the imported state is in memory, but not on disk: no space left")
}

func TestImportOfInvalidFileChangesNothing(t *testing.T) {
	t.Parallel()
	s, owners := importable(t)
	export := exportOf(t, owners...)
	for _, tt := range []struct{ export, want string }{
		{"", "the file is empty"},
		{"teal", "ends too early"},
		{strings.Replace(export, `"network":"lab"`, `"network":"prod"`, 1), `the export is from network "prod", but this node is on "lab"`},
		{strings.Repeat("x", 3*MaxExportLine), "is longer than 4 MiB"},
	} {
		_, err := s.client.Import(t.Context(), strings.NewReader(tt.export), false)
		require.Equal(t, node.CodeBadExport, codeOf(t, err))
		require.ErrorContains(t, err, "line 1: "+tt.want)
	}
	require.Equal(t, node.CodeNotFound, s.raw("GET", "/v1/state/k", "").code())
	_, err := s.client.Import(t.Context(), failing{}, false)
	require.ErrorIs(t, err, errFailing)
}

func TestImportListsAHundredProblemsAndCountsTheRest(t *testing.T) {
	t.Parallel()
	s, export := serve(t, labNode(t, "n1")), exportOf(t)
	all := lines(export)
	text := all[0] + strings.Repeat("{}\n", 250) + `{"schema":"p2pnode.export-end/v1","owners":"250"}` + "\n"
	report, err := s.client.Import(t.Context(), strings.NewReader(text), false)
	require.NoError(t, err)
	require.Equal(t, 250, report.Bad)
	require.Len(t, report.Problems, 100)
	require.Equal(t, 150, report.Omitted)
	require.Equal(t, 101, report.Problems[99].Line)
}

// FuzzReadExport replaces part of a valid export, and checks that reading it yields either the signed state or nothing.
func FuzzReadExport(f *testing.F) {
	want := snapshotOf(f, 1, someKeys()...)
	good := []byte(exportOf(f, want))
	at := func(text string) uint16 { return uint16(bytes.Index(good, []byte(text))) }
	f.Add(uint16(0), uint16(0), []byte(""))
	f.Add(at(`"version"`), at(`"version"`), []byte(`"version":"7",`))
	f.Add(at(`"updates":["`)+12, at(`"updates":["`)+20, []byte("CAESIA=="))
	f.Add(uint16(0), uint16(len(good)), []byte(`{"schema":"p2pnode.export/v1"}`+"\n"))
	f.Fuzz(func(t *testing.T, from, to uint16, insert []byte) {
		begin := min(int(from), len(good))
		end := min(max(begin, int(to)), len(good))
		owners, _, err := readExport(bytes.NewReader(slices.Concat(good[:begin], insert, good[end:])))
		if err != nil {
			require.ErrorAs(t, err, new(*LineError))
		}
		for _, s := range owners {
			require.Equal(t, want.Updates(), s.Updates())
		}
	})
}
