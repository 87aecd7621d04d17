package main

import (
	"io"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestHelpFitsTheTerminalAndLosesNoWord(t *testing.T) {
	for _, width := range []int{60, 80, 200} {
		t.Setenv("COLUMNS", strconv.Itoa(width))
		var out strings.Builder
		root := (&app{out: &out, err: io.Discard}).rootCommand()
		for _, c := range appendCommands(nil, root) {
			out.Reset()
			require.NoError(t, c.Help())
			help := out.String()
			require.Equal(t, strings.Fields(firstOf(c.Long, c.Short)+" "+c.UsageString()), strings.Fields(help))
			require.Contains(t, help, c.Example)
			for line := range strings.SplitSeq(strings.Replace(help, c.Example, "", 1), "\n") {
				verbatim := indentOf(line) == 2 && !helpRow.MatchString(line)
				if !verbatim && len(strings.Fields(line)) > 1 {
					assert.LessOrEqual(t, utf8.RuneCountInString(line), width, "%s: %s", c.CommandPath(), line)
				}
			}
		}
	}
	for line := range strings.SplitSeq(overview, "\n") {
		assert.LessOrEqual(t, len(line), 80, line)
	}
}

func TestHelpRefillsParagraphsAndIndentsDescriptions(t *testing.T) {
	const text = `One two
three four five six seven eight nine ten.

  term  one two three four five six seven
        eight
  a-much-longer-term  one two three four five
  p2pnode a command that is too long stays whole`
	require.Equal(t, `One two three four five six seven
eight nine ten.

  term  one two three four five six
        seven eight
  a-much-longer-term
        one two three four five
  p2pnode a command that is too long stays whole`, wrapLines(joinLines(text), 36))
}
