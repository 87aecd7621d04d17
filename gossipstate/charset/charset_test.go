package charset

import (
	"testing"
	"unicode"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

func TestPure(t *testing.T) { puretest.Check(t, ".") }

// The expected numbers were computed with unicode.IsPrint and unicode.ToLower of Go 1.26.
func TestTablesAreThoseOfUnicode15(t *testing.T) {
	var portable, capitals, sum int64
	for r := range unicode.MaxRune + 1 {
		if Portable(r) {
			portable++
		}
		if lower := Lower(string(r)); lower != string(r) {
			capitals++
			sum += int64(r) * int64([]rune(lower)[0])
		}
	}
	require.EqualValues(t, 148_998, portable)
	require.EqualValues(t, 1433, capitals)
	require.EqualValues(t, int64(2_084_384_907_829), sum)
}

// Release 0.8 wrote and stored whatever its compiler called printable.
func TestReadersAcceptAllThatThisCompilerCallsPrintable(t *testing.T) {
	for r := range unicode.MaxRune + 1 {
		if unicode.IsPrint(r) && Unprintable(r) {
			t.Errorf("%U is refused", r)
		}
	}
}

func TestClasses(t *testing.T) {
	for name, c := range map[string]struct {
		r                              rune
		control, unprintable, portable bool
	}{
		"a space":                  {r: ' ', portable: true},
		"an emoji of Unicode 15":   {r: 0x1fae8, portable: true},
		"an emoji of Unicode 16":   {r: 0x1fae9},
		"an unassigned code point": {r: 0x50000},
		"a no-break space":         {r: 0xa0, unprintable: true},
		"escape":                   {r: 0x1b, control: true, unprintable: true},
		"a right-to-left override": {r: 0x202e, control: true, unprintable: true},
	} {
		require.Equal(t, []bool{c.control, c.unprintable, c.portable}, []bool{Control(c.r), Unprintable(c.r), Portable(c.r)}, name)
	}
}
