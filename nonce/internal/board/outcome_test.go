package board

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

func TestOutcomeCountsOnceAllResultsHaveArrived(t *testing.T) {
	const head = `{"done":"95","results":"1","failed":"2"}` // the vector in PROTOCOL.md
	x := newTable(t, all)
	x.say(1, Key{Part: PartOutcome}, []byte(head))
	require.Equal(t, nonce.Running, x.progress().State)
	page := func(n uint64) []byte {
		return EncodeEnd(End{Found: []nonce.Result{{Nonce: n, Hash: hashOf(n), Worker: id(3)}}})
	}
	require.ErrorContains(t, x.apply(1, Key{Part: PartOutcome, Segment: 1}, page(41)), string(nonce.FalseResult))
	x.say(1, Key{Part: PartOutcome, Segment: 1}, page(42))
	require.Equal(t, nonce.Failed, x.progress().State)
	require.Empty(t, x.assign(2, 2))
	require.Equal(t, [][]byte{[]byte(head), page(42)}, x.b.Outcome(x.job, false, nil, x.now))

	x.done(2, 0, cells(0, 20))
	require.Equal(t, nonce.Done, x.progress().State, "a worker behind a partition has completed the job")
	require.Empty(t, x.progress().Failed)
}

func TestInvalidOutcomeIsRefused(t *testing.T) {
	for head, want := range map[string]nonce.Reason{
		`{"done":"101"}`:                 nonce.OutsideJob,
		`{"done":"95"}`:                  nonce.Malformed,
		`{"failed":"20"}`:                nonce.OutsideJob,
		`{"failed":"0:1000"}`:            nonce.TooManyCells,
		`{"failed":"2","sum":"not hex"}`: nonce.Malformed,
		`{"done":"100","definition":"e30=","submitter":"` + strings.Repeat("0", 64) + `"}`: nonce.WrongID,
	} {
		x := newTable(t)
		require.ErrorContains(t, x.apply(1, Key{Part: PartOutcome}, []byte(head)), string(want), head)
		require.Equal(t, nonce.Running, x.progress().State)
	}
}

func TestOnlySubmitterRecordsOutcomeOfJobWithShares(t *testing.T) {
	x := newShareTable(t)
	x.say(1, Key{Part: PartOutcome}, []byte(`{"failed":"2"}`))
	require.Equal(t, nonce.Running, x.progress().State)
	x.say(9, Key{Part: PartOutcome}, []byte(`{"failed":"2"}`))
	require.Equal(t, nonce.Failed, x.progress().State)
}

func TestPartialOutcomeOfAnotherNodeNeedsShares(t *testing.T) {
	claimed := cells(0, 10)
	savesProgress := func(j *nonce.Job) { j.SavesProgress = true }
	publish := func(x *shareTable, owner byte, shares ...[]uint64) error {
		pages := [][]byte{encode(savedPageJSON{Cells: claimed.String()})}
		for _, page := range shares {
			pages = append(pages, encode(savedPageJSON{Shares: encodeShares(page)}))
		}
		var err error
		for n, page := range encodeOutcome(outcomeHead{partial: true, pages: len(pages), sum: sumOfPages(pages)}, pages) {
			err = x.apply(owner, Key{Part: PartOutcome, Segment: n}, page)
		}
		return err
	}
	x := newShareTable(t, savesProgress)
	valid := x.sharesOf(claimed)
	var twoPerCell []uint64
	for c := range claimed.Values() {
		twoPerCell = append(twoPerCell, x.sharesOf(Single(c))[:2]...)
	}
	for name, shares := range map[string][][]uint64{
		"none":            nil,
		"a cell has none": {x.sharesOf(cells(0, 9))},
		"too few in all":  {twoPerCell},
		"repeated":        slices.Repeat([][]uint64{twoPerCell}, 8),
		"no shares":       {slices.Collect(cells(0, 2000).Values())},
	} {
		x := newShareTable(t, savesProgress)
		require.Error(t, publish(x, 1, shares...), name)
		require.Zero(t, x.progress().Done, name)
	}

	require.NoError(t, publish(x, 1, valid[:50], valid[50:]))
	require.EqualValues(t, 2000, x.progress().Done)
	require.Zero(t, x.progress().Duplicates)
	require.Zero(t, x.progress().Unconfirmed)

	x = newShareTable(t, savesProgress)
	require.NoError(t, publish(x, 9), "the submitter needs none")
	require.EqualValues(t, 2000, x.progress().Done)
	require.Error(t, publish(newShareTable(t), 1, valid), "a submitter of an older release would never see the job end")
}

func TestPartialOutcomeHoldsCellsThatAlternateWithAnotherWorkers(t *testing.T) {
	const count, perSegment = 32768, 1024
	x := newTable(t, all, func(j *nonce.Job) {
		j.Range, j.Cell, j.SavesProgress = nonce.Range{Start: 1000, End: 1000 + count}, 1, true
	})
	for n := range uint64(count / perSegment) {
		var even []nonce.Range
		for c := n * perSegment; c < (n+1)*perSegment; c += 2 {
			even = append(even, nonce.Range{Start: c, End: c + 1})
		}
		x.done(1, int(n), NewRangeSet(even...))
	}
	pages, applies := x.b.PartialOutcome(x.job, id(9), id(1), nil, x.now)
	require.True(t, applies)
	for n, page := range pages {
		x.say(9, Key{Part: PartOutcome, Segment: n}, page)
	}
	for n := range count / perSegment {
		x.say(1, Key{Part: PartDone, Segment: n}, nil)
	}
	require.EqualValues(t, count/2, x.progress().Done)
}
