package nonce

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckListNamesTheFault(t *testing.T) {
	for want, text := range map[string]string{
		"is empty":               "",
		"line 2 is not UTF-8":    "a\n\xff",
		"line 1 contains a zero": "a\x00b",
		"line 1 has 16385 bytes": strings.Repeat("x", MaxItem+1),
		"has 100001 items":       strings.Repeat("\n", MaxItems+1),
		"at most 8388608":        strings.Repeat(strings.Repeat("x", MaxItem)+"\n", MaxList/MaxItem),
	} {
		require.ErrorContains(t, CheckList(SplitList(text)), want)
	}
}
