package holder

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func FuzzParseLimits(f *testing.F) {
	for _, seed := range []string{"", "262144 67108864", "1 1", "9999999999 9999999999 more", "-1 x"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		l := parseLimits(value)
		require.True(t, l.Entries >= wire.MaxEntries && l.Entries <= wire.MaxLargeEntries && l.Bytes >= wire.MaxBytes && l.Bytes <= wire.MaxLargeBytes)
		require.Equal(t, l, parseLimits(encodeLimits(l, false, 0)))
	})
}
