package display

import (
	"strconv"
	"strings"
)

// This file suggests corrections for misspelt words.

// DidYouMean is a suffix for an error about a misspelt word, or nothing when no candidate is close.
func DidYouMean(word string, candidates []string) string { return Suggest(Closest(word, candidates)) }

// Suggest is a suffix for an error that offers the alternatives, or nothing when all are empty.
func Suggest(alternatives ...string) string {
	var quoted []string
	for _, s := range alternatives {
		if s != "" {
			quoted = append(quoted, strconv.Quote(s))
		}
	}
	if len(quoted) == 0 {
		return ""
	}
	return "; did you mean " + strings.Join(quoted, " or ") + "?"
}

// Closest is the candidate nearest to word by edits, if they are few enough for a slip of the fingers.
func Closest(word string, candidates []string) string {
	best, fewest := "", max(1, min(3, len(word)/2))+1
	for _, c := range candidates {
		if n := Edits(strings.ToLower(word), strings.ToLower(c)); n < fewest {
			best, fewest = c, n
		}
	}
	return best
}

// Edits counts the insertions, deletions, replacements and swaps of neighbours that make b of a (optimal string
// alignment distance).
func Edits(a, b string) int {
	before, last := []int(nil), make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}
	for i := 1; i <= len(a); i++ {
		row := make([]int, len(b)+1)
		row[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			row[j] = min(last[j]+1, row[j-1]+1, last[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], before[j-2]+1)
			}
		}
		before, last = last, row
	}
	return last[len(b)]
}
