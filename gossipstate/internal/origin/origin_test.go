package origin

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The vector of PROTOCOL.md: a copy of what alice wrote at clock 3.
const (
	alice  = "d5bf4a3fcce717b0388bcc2749ebc148ad9969b23f45ee1b605fd58778576ac4"
	vector = "0a24 0a20" + alice + " 1003"
)

var holder = wire.ID{1}

func unhex(t testing.TB, s string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(s, " ", ""))
	require.NoError(t, err)
	return b
}

func TestTheVectorOfTheProtocol(t *testing.T) {
	require.Equal(t, unhex(t, vector), Of(wire.ID(unhex(t, alice)), &wire.Entry{Clock: 3}).Ext(Source{}))
	protocol, err := os.ReadFile("../../PROTOCOL.md")
	require.NoError(t, err)
	require.True(t, strings.Contains(string(protocol), vector), "PROTOCOL.md shows the vector")
}

func TestOnlyAValidOriginMakesACopy(t *testing.T) {
	for name, tc := range map[string]struct {
		ext  string
		copy bool
	}{
		"the vector":              {vector, true},
		"further bytes":           {vector + "ffff", true},
		"an unknown field inside": {"0a26 0a20" + alice + "1003 1801", true},
		"none":                    {"", false},
		"another field first":     {"1001" + vector, false},
		"truncated":               {"0a24 0a20" + alice, false},
		"a short author":          {"0a05 0a01ff 1003", false},
		"no clock":                {"0a22 0a20" + alice, false},
		"a clock above its own":   {"0a24 0a20" + alice + "1005", false},
	} {
		w := Of(holder, &wire.Entry{Clock: 4, Ext: unhex(t, tc.ext)})
		author, clock := holder, wire.Clock(4)
		if tc.copy {
			author, clock = wire.ID(unhex(t, alice)), 3
		}
		require.Equal(t, tc.copy, w.Copy, name)
		require.Equal(t, author, w.Author, name)
		require.Equal(t, clock, w.Clock, name)
	}
}

// Whatever the ext of an entry holds, a copy of it stands for the same write.
func FuzzACopyStandsForItsOriginal(f *testing.F) {
	f.Add([]byte{}, uint32(0))
	f.Add([]byte("not protobuf"), uint32(7))
	f.Add(unhex(f, vector), uint32(1))
	f.Add(unhex(f, vector+"1001"), uint32(2))
	f.Fuzz(func(t *testing.T, ext []byte, clock uint32) {
		e := wire.Entry{Clock: wire.Clock(clock) + 1, Ext: ext}
		original := Of(holder, &e)
		copied := Of(wire.ID{2}, &wire.Entry{Clock: e.Clock + 1, Ext: original.Ext(Source{})})
		require.True(t, copied.Copy)
		require.True(t, copied.SameValue(original))
		require.Zero(t, copied.Compare(original))
	})
}

func TestWithTimeReplacesTheTimeAndKeepsOtherFields(t *testing.T) {
	author := wire.ID(unhex(t, alice))
	original := Of(author, &wire.Entry{Clock: 3, Written: 2, Ext: unhex(t, "20053003")})
	require.EqualValues(t, 5, original.Time())
	require.Equal(t, unhex(t, "30032009"), original.WithTime(9))
}
