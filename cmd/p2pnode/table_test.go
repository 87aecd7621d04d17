package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestATableAlignsByDisplayWidthAndPutsNumbersToTheRight(t *testing.T) {
	var out strings.Builder
	table := (&app{out: &out}).table("KEY", "VER", "MIXED", "VALUE")
	table.row("日本語", 7, 1, "")
	table.row("\x1b[32mok\x1b[0m", uint64(1234), "-", "x")
	require.NoError(t, table.write())
	require.Equal(t, "KEY      VER  MIXED  VALUE\n日本語     7  1\n\x1b[32mok\x1b[0m      1234  -      x\n", out.String())
}
