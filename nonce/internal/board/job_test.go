package board

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/nonce"
)

func TestCellsPartitionTheRange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		start := rapid.Uint64().Draw(t, "start")
		length := rapid.Uint64Range(1, 200).Draw(t, "length")
		if rapid.Bool().Draw(t, "huge") {
			length = rapid.Uint64Range(1, math.MaxUint64).Draw(t, "huge length")
		}
		r := nonce.Range{Start: min(start, math.MaxUint64-length)}
		r.End = r.Start + length
		size := max(length/rapid.Uint64Range(1, 150).Draw(t, "parts"), 1)
		cells := (&nonce.Job{Range: r, Cell: size}).Cells()

		next, shortest, longest := r.Start, uint64(math.MaxUint64), uint64(0)
		for i := range cells.Count() {
			c := cells.At(i)
			require.Equal(t, next, c.Start)
			next, shortest, longest = c.End, min(shortest, c.Len()), max(longest, c.Len())
		}
		require.Equal(t, r.End, next)
		require.LessOrEqual(t, longest, size)
		require.LessOrEqual(t, longest-shortest, uint64(1))
		require.Equal(t, length, numbersIn(cells, NewRangeSet(allCells(cells))))
	})
}

func TestNewJobIsRejectedIfItsCellsExceedWorkersRecordLimits(t *testing.T) {
	r := nonce.Range{End: 1 << 30}
	require.NoError(t, nonce.CheckNewCell(r, 1<<15, 0))
	require.EqualError(t, nonce.CheckNewCell(r, 1<<14, 8), "cell size 16384 cuts range 0:1073741824 into 65536 cells, at most 32768: use 32768 or more")
	require.NoError(t, nonce.CheckNewCell(r, 1<<14, 16))
	require.NoError(t, nonce.CheckNewCell(r, 1<<10, 1000))
	require.Error(t, nonce.CheckNewCell(r, 1<<9, 1000))

	room := MaxSegment - len(EncodeDone(Segment{Results: nonce.MaxResults})) - len("99999,") // bytes that a segment holds at least when the next cell does not fit
	const sureCells = 1 << 15                                                                // what CheckNewCell has just accepted for one worker
	require.LessOrEqual(t, sureCells*len("99999,"), (MaxSegments-1)*room)
}

// U+1FAE9 is printable since Go 1.27, and U+50000 in no version so far.
func TestReadersAcceptNewerCharactersThanWritersUse(t *testing.T) {
	for _, text := range []string{"a\U0001fae9", "a\U00050000"} {
		j := hundred(func(j *nonce.Job) { j.Name = text })
		require.ErrorContains(t, j.Validate(), "not in Unicode 15.0")
		received, err := decodeJob(EncodeJob(&j))
		require.NoError(t, err)
		require.Equal(t, text, received.Name)

		require.Equal(t, "a ", failureText(text))
		_, err = DecodeLease(EncodeLease(Lease{Program: ProgramLease{Error: text}}))
		require.NoError(t, err)
		_, err = readRuns([]runJSON{{Error: text}})
		require.NoError(t, err)
	}
}

func TestReadersRefuseUnprintableCharacters(t *testing.T) {
	for _, text := range []string{"a\x1b", "a\u202e", "a\u00a0"} {
		j := hundred(func(j *nonce.Job) { j.Name = text })
		_, err := decodeJob(EncodeJob(&j))
		require.ErrorContains(t, err, "unprintable")
		_, err = DecodeLease(EncodeLease(Lease{Program: ProgramLease{Error: text}}))
		require.ErrorContains(t, err, "not printable")
		_, err = readRuns([]runJSON{{Error: text}})
		require.ErrorContains(t, err, "not printable")
	}
}
