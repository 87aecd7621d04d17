package sim

// This file tests the parser, the runner and the shrinker of histories.

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHistoryFormatRoundTrips(t *testing.T) {
	const text = `# A comment: with a colon.
fails: lost
seed: 7
nodes: 4
authority: true
without-topic: n0 n1
quota: 32

write n2 +a -app/b 1m30s
churn n3 12
partition n1 n2
wait 1.000000001s
settle
`
	h := mustParseHistory(t, text)
	require.Equal(t, text, h.String())
	require.Equal(t, historySetup{seed: 7, nodes: 4, authority: true, withoutTopic: []int{0, 1}, quota: 32}, h.historySetup)
	changes := []keyChange{{key: "a"}, {key: "app/b", delete: true}}
	require.Equal(t, operation{name: "write", nodes: []int{2}, changes: changes, duration: 90 * time.Second}, h.operations[0])
}

func TestHistoryParserRejectsMalformedLines(t *testing.T) {
	for line, want := range map[string]string{
		"explode n1":           `line 2: unknown operation "explode"`,
		"colour: red":          "unknown setting",
		"seed: x":              "invalid syntax",
		"quota: -1":            "negative",
		"start":                "usage: start NODE",
		"start n1 n2":          "usage: start NODE",
		"start n-1":            "usage: start NODE",
		"wait 5":               "usage: wait DURATION",
		"wait -5s":             "usage: wait DURATION",
		"write n1 5s":          "usage: write",
		"write n1 +":           "usage: write",
		"without-topic: 1":     "not a node",
		"without-topic: n3":    "does not exist",
		"without-topic: n0 n1": "two nodes",
	} {
		_, err := parseHistory("nodes: 3\n" + line)
		require.ErrorContains(t, err, want, line)
	}
}

// shortHistory parses lines that are separated by semicolons.
func shortHistory(t *testing.T, lines string) keyHistory {
	return mustParseHistory(t, strings.ReplaceAll(lines, ";", "\n"))
}

func TestHistoryReplaysExactlyFromItsText(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	generated := runSeed(4, nil)
	require.Equal(t, generated, replayPlain(mustParseHistory(t, generated.history.String())))
}

func TestHistorySkipsOperationsThatDoNotApply(t *testing.T) {
	got := replayPlain(shortHistory(t, `nodes: 3; start n1; heal; stop n9; partition n1 n9; retire n1; write n1 -a
		replace n1 n7; replace n1 n3; start n1; power-cut n2; write n2 +a; settle`))
	require.Equal(t, replayPlain(shortHistory(t, "nodes: 3; replace n1 n3; power-cut n2; settle")), got)
	require.Len(t, got.history.operations, 3)
}

// failsIfMatches stands in for the simulator. A history whose text does not match pattern fails in another way.
func failsIfMatches(pattern string) func(keyHistory) historyResult {
	re := regexp.MustCompile("(?s)" + pattern)
	return func(h keyHistory) historyResult {
		h.fails = valueRevived
		if re.MatchString(h.String()) {
			h.fails = valueLost
		}
		return historyResult{history: h, key: "a"}
	}
}

func TestHistoryShrinksToWhatItsKindOfViolationNeeds(t *testing.T) {
	run := failsIfMatches(`\+a.*wait.*stop`)
	h := shortHistory(t, `nodes: 4; quota: 32; authority: true; churn n0 3; write n1 +b +a; wait 7s; heal; wait 1m
		replace n3 n4; stop n4; settle`)
	want := shortHistory(t, "fails: lost; nodes: 2; write n0 +a; wait 3s; stop n1")
	require.Equal(t, want.String(), shrinkHistory(run(h), 100, run).history.String())
}

func TestHistoryShrinkingIsBounded(t *testing.T) {
	run, runs := failsIfMatches("stop"), 0
	h := shortHistory(t, "nodes: 9; stop n1"+strings.Repeat("; heal", 100))
	shrinkHistory(run(h), 5, func(h keyHistory) historyResult {
		runs++
		return run(h)
	})
	require.Equal(t, 5, runs)
}

func TestHistoryOfARealFaultShrinks(t *testing.T) {
	run := func(h keyHistory) historyResult { return replayHistory(h, withOldRules) }
	failure := run(shortHistory(t, `seed: 1; nodes: 4; authority: true; write n1 +a +app/a; churn n3 5; wait 9s
		snapshot n3; write n0 +b; wait 4s; toggle-writer n2; wait 20s; settle`))
	require.Equal(t, valueLost, failure.history.fails)
	shrunk := shrinkHistory(failure, 100, run)
	require.Equal(t, shrunk, run(shrunk.history))
	require.Len(t, slices.DeleteFunc(shrunk.history.operations, takesTime), 2, "the write and the rule")
}
