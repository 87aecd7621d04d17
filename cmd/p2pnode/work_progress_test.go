package main

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
)

func TestProgressFitsEveryWidth(t *testing.T) {
	all, left := 59.5e6, 130.0
	j := api.Job{Done: 1, Total: 4, NetworkRate: &all, ETASeconds: &left, Workers: 2, Map: "#*+>...."}
	require.Equal(t, "[█████****▒▒▒▒>>>>················] 25.0 %   59.50 Mn/s  ETA 2m10s   2 workers", jobProgress(j, 79))
	require.Equal(t, "[███**▒▒>>········] 25.0 %   59.50 Mn/s", jobProgress(j, 39))
	for _, j.Map = range []string{"", "#", strings.Repeat("#>.\x1b", 32)} {
		for width := range 300 {
			line := jobProgress(j, width)
			require.LessOrEqual(t, utf8.RuneCountInString(line), width)
			require.NotContains(t, line, "\x1b")
		}
	}
}

func TestMapIsScaledWithoutHidingMarks(t *testing.T) {
	require.Equal(t, "█▒*!>·", rangeMap(api.Job{Map: "###" + "#.." + "!*>" + "#>!" + "..>" + "..."}, 6))
	require.Equal(t, "██······", rangeMap(api.Job{Done: 1, Total: 4}, 8))
}
