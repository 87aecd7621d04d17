package gossipstate

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckNameRejectsInvalidLayerNames(t *testing.T) {
	for _, name := range []string{"a", "deploy.v2_eu-1", ".hidden", strings.Repeat("x", 64)} {
		require.NoError(t, CheckName("ring", name))
	}
	for _, name := range []string{"", ".", "..", "A", "a/b", "a b", "aéa", "a\xff", strings.Repeat("x", 65)} {
		require.ErrorAs(t, CheckName("ring", name), new(*NameError), name)
	}
}

func TestKeysOfLayersHaveNoHistory(t *testing.T) {
	a, h := newAuthor(1), NewHistory("main", 8, DefaultHistoryBytes)
	for _, value := range []string{"1", "2"} {
		h.Take(a.write(t, testStart, set(LayerPrefix+"ev", value), set("~/mine", value)).Events)
	}
	require.Equal(t, 1, h.length())
}
