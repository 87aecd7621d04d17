package board

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWorkersAreSplitOnlyIfGroupsContradictEachOther(t *testing.T) {
	// Each word is a cell. Letters are workers, and a slash separates those whose reports differ.
	for cells, want := range map[string]bool{
		"ab/cd":                       true,
		"ab/c cd/a":                   true,
		"ab cd a/cd b/cd":             true,
		"ab cd ac a/cd b/cd":          true, // the versions agree on some cells
		"ab cd ac bd a/cd a/bc a/bd":  false,
		"ab ac ad bc bd cd a/cd c/ab": false, // two glitches among workers that otherwise agree
	} {
		c := comparison{relations: make(map[[2]int]relation)}
		for cell := range strings.FieldsSeq(cells) {
			var camps [][]int
			for letters := range strings.SplitSeq(cell, "/") {
				var camp []int
				for _, w := range letters {
					camp = append(camp, int(w))
				}
				camps = append(camps, camp)
			}
			c.add(camps, 2)
		}
		require.Equal(t, want, c.split(), cells)
	}
}
