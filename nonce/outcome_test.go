package nonce

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOutcomeCountsOnceAllResultsHaveArrived(t *testing.T) {
	const head = `{"done":"95","results":"1","failed":"2"}` // the vector in PROTOCOL.md
	x := newTable(t, all)
	x.say(1, Key{Part: PartOutcome}, []byte(head))
	require.Equal(t, Running, x.progress().State)
	page := func(nonce uint64) []byte {
		return EncodeEnd(End{Found: []Result{{Nonce: nonce, Hash: hashOf(nonce), Worker: id(3)}}})
	}
	require.ErrorContains(t, x.apply(1, Key{Part: PartOutcome, Segment: 1}, page(41)), string(FalseResult))
	x.say(1, Key{Part: PartOutcome, Segment: 1}, page(42))
	require.Equal(t, Failed, x.progress().State)
	require.Empty(t, x.assign(2, 2))
	require.Equal(t, [][]byte{[]byte(head), page(42)}, x.b.Outcome(x.job, false, nil, x.now))

	x.done(2, 0, cells(0, 20))
	require.Equal(t, Done, x.progress().State, "a worker behind a partition has completed the job")
	require.Empty(t, x.progress().Failed)
}

func TestInvalidOutcomeIsRefused(t *testing.T) {
	for head, want := range map[string]Reason{
		`{"done":"101"}`:                 OutsideJob,
		`{"done":"95"}`:                  Malformed,
		`{"failed":"20"}`:                OutsideJob,
		`{"failed":"0:1000"}`:            TooManyCells,
		`{"failed":"2","sum":"not hex"}`: Malformed,
		`{"done":"100","definition":"e30=","submitter":"` + strings.Repeat("0", 64) + `"}`: WrongID,
	} {
		x := newTable(t)
		require.ErrorContains(t, x.apply(1, Key{Part: PartOutcome}, []byte(head)), string(want), head)
		require.Equal(t, Running, x.progress().State)
	}
}

func TestOnlySubmitterRecordsOutcomeOfJobWithShares(t *testing.T) {
	x := newShareTable(t)
	x.say(1, Key{Part: PartOutcome}, []byte(`{"failed":"2"}`))
	require.Equal(t, Running, x.progress().State)
	x.say(9, Key{Part: PartOutcome}, []byte(`{"failed":"2"}`))
	require.Equal(t, Failed, x.progress().State)
}
