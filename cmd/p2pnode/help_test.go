package main

import (
	"io"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
)

func TestHelpShowsSwitchesWithoutAValue(t *testing.T) {
	var out strings.Builder
	root := (&app{out: &out, err: io.Discard}).rootCommand()
	root.SetArgs([]string{"status", "--help"})
	require.NoError(t, root.Execute())
	require.Contains(t, out.String(), "-h, --help  ")
	require.NotContains(t, out.String(), "[=")
}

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

func helpOf(t *testing.T, path ...string) string {
	var out strings.Builder
	c, _, err := (&app{out: &out, err: io.Discard}).rootCommand().Find(path)
	require.NoError(t, err)
	require.NoError(t, c.Help())
	return out.String()
}

func TestHelpBeginsWithValidExamples(t *testing.T) {
	top, _, _ := strings.Cut(helpOf(t), "Usage:")
	top = strings.ReplaceAll(top, "\\\n", "") // as a shell joins lines
	var shown []string
	for _, m := range regexp.MustCompile(`(?m)^  p2pnode (.*)`).FindAllStringSubmatch(top, -1) {
		c, args, err := (&app{out: io.Discard, err: io.Discard}).rootCommand().Find(strings.Fields(m[1]))
		require.NoError(t, err, m[0])
		require.NoError(t, c.ParseFlags(args), m[0])
		require.NoError(t, c.ValidateArgs(c.Flags().Args()), m[0])
		shown = append(shown, c.Name())
	}
	require.Equal(t, []string{"up", "run", "set", "watch", "publish", "run", "submit"}, shown)
}

func TestHelpOfRunBeginsWithTheUsualFlags(t *testing.T) {
	first := regexp.MustCompile(`(?m)^ {6}--\S+`).FindAllString(helpOf(t, "run"), 6)
	require.Equal(t, strings.Fields("--bootstrap --invite --link --profile --network --listen"), strings.Fields(strings.Join(first, "")))
}

func TestSettingsInHelpKeepTheirLines(t *testing.T) {
	t.Setenv("COLUMNS", "60")
	require.Contains(t, helpOf(t, "handlers"), verbatim(config.HandlerExample))
	require.Contains(t, helpOf(t, "work", "submit"), verbatim(config.ProgramExample))
}
