package board

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

const (
	execLeaseVector = `{"cells":"7","timeout":"600","failures":["2,5","5"],"error":"the program ended with exit status 1"}`
	execFoundVector = `{"results":[{"nonce":"42","value":"{\"Sum\":7}"}]}`
)

func TestExecVectors(t *testing.T) {
	lease := Lease{Cells: Single(7), Program: ProgramLease{Timeout: 10 * time.Minute, Error: "the program ended with exit status 1"}}
	lease.Program.Failures[0], lease.Program.Failures[1] = Single(2).Union(Single(5)), Single(5)
	require.Equal(t, execLeaseVector, string(EncodeLease(lease)))
	require.Equal(t, execFoundVector, string(EncodeFound([]nonce.Result{ValueResult(42, `{"Sum":7}`)})))
	job := nonce.Job{Payload: nonce.Program{Name: "sum", Verify: 2, Input: "hi"}.Payload()}
	const payload = `"payload":"73756d20320a6869"`
	require.Contains(t, string(EncodeJob(&job)), payload)

	protocol, err := os.ReadFile("../../../gossipstate/PROTOCOL.md")
	require.NoError(t, err)
	for _, vector := range []string{payload, execLeaseVector, execFoundVector} {
		require.True(t, strings.Contains(string(protocol), vector), "PROTOCOL.md lacks %s", vector)
	}
}

func TestExecRejectsInvalidRecords(t *testing.T) {
	for _, payload := range []string{"", "a", "a 1", "a 0\n", "a 8\n", "a 01\n", "/bin/sh 1\n", "a b 1\n", "a 1\n\xff", "a 1\n" + strings.Repeat("x", nonce.MaxInput+1)} {
		require.Error(t, nonce.ExecKind{}.Complete(&nonce.Job{Payload: []byte(payload)}), "%.20q", payload)
	}
	require.ErrorContains(t, nonce.ExecKind{}.Complete(&nonce.Job{Payload: []byte("a 1\n"), Target: nonce.Target{1}}), "no target")
	for _, lease := range []string{
		`{"timeout":"86401"}`, `{"failures":["1","1","1","1"]}`, `{"failures":["1","2"]}`, `{"failures":["x"]}`, `{"error":"\u001b"}`,
		`{"error":"` + strings.Repeat("x", MaxFailureText+1) + `"}`,
	} {
		_, err := DecodeLease([]byte(lease))
		require.Error(t, err, lease)
	}
}

func TestBoardWithoutExecKindRejectsTheJob(t *testing.T) {
	job := nonce.Job{Kind: "exec", Payload: nonce.Program{Name: "a", Verify: 1}.Payload(), Range: nonce.Range{End: 10}, Cell: 1, Submitted: time.UnixMilli(1)}
	require.NoError(t, nonce.ExecKind{}.Complete(&job))
	value, b := EncodeJob(&job), NewBoard(nonce.NewKinds())
	_, err := b.Apply(nonce.ID{1}, Key{Job: nonce.NewJobID(nonce.ID{1}, value), Part: PartDefinition}.String(), value, time.UnixMilli(1))
	require.ErrorContains(t, err, string(nonce.UnknownKind))
	require.Empty(t, b.Jobs())
}

func FuzzExecRecords(f *testing.F) {
	for _, seed := range []string{execLeaseVector, execFoundVector} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if lease, err := DecodeLease(data); err == nil {
			again, err := DecodeLease(EncodeLease(lease))
			require.NoError(t, err)
			require.Equal(t, lease, again)
		}
		l := ProgramLease{Error: failureText(string(data))}
		l.Failures[0] = Single(1)
		_, err := DecodeLease(EncodeLease(Lease{Program: l}))
		require.NoError(t, err)
	})
}
