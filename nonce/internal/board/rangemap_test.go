package board

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

func TestMapShowsEachCellOfASmallJob(t *testing.T) {
	x := newTable(t, all, func(j *nonce.Job) { j.Range, j.Cell, j.Payload = nonce.Range{End: 80}, 10, []byte{15} })
	require.Equal(t, "........", x.progress(1).Map)
	x.done(1, 0, cells(0, 3))
	x.say(1, Key{Part: PartFound}, results(15))
	x.lease(1, 4)
	for _, dead := range []byte{2, 3, 4} {
		x.lease(dead, 7)
	}
	require.Equal(t, "#*#.>..!", x.progress(1).Map)
	x.say(9, Key{Part: PartDefinition}, nil)
	require.Empty(t, x.progress(1).Map)
}

func TestMapSummarizesALargeJob(t *testing.T) {
	x := newTable(t, func(j *nonce.Job) { j.Range, j.Cell = nonce.Range{End: 1 << 63}, 1<<63/nonce.MaxCells })
	x.done(1, 0, cells(0, nonce.MaxCells/2+1))
	x.lease(1, nonce.MaxCells-1)
	require.Equal(t, strings.Repeat("#", 64)+"+"+strings.Repeat(".", 62)+">", x.progress(1).Map)
}

func TestOnlyTheSubmitterCanRemoveAJob(t *testing.T) {
	removed := EncodeStatus(Status{Declined: nonce.Removed})
	require.JSONEq(t, `{"declined":"removed"}`, string(removed))
	for _, statusFirst := range []bool{false, true} {
		for owner, want := range map[byte]bool{9: true, 1: false} {
			x := newTable(t)
			if statusFirst {
				x.say(owner, Key{Part: PartStatus}, removed)
			}
			require.False(t, x.b.Hidden(x.job))
			x.say(9, Key{Part: PartDefinition}, nil)
			if !statusFirst {
				x.say(owner, Key{Part: PartStatus}, removed)
			}
			x.say(owner, Key{Part: PartStatus}, nil)
			require.Equal(t, want, x.b.Hidden(x.job))
		}
	}
}
