package nonce

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDefaultCell(t *testing.T) {
	const rate = 1e6
	for name, c := range map[string]struct {
		length  uint64
		workers int
		cells   uint64
	}{
		"about 1.5 s of work":                  {1e9, 5, 667},
		"a small job: 16 for each worker":      {10e6, 5, 80},
		"a huge job: 4096 for each worker":     {1e15, 5, 5 * 4096},
		"all of 64 bits for 10,000 workers":    {math.MaxUint64, 10000, MaxCells},
		"fewer nonces than workers":            {3, 5, 3},
		"one nonce":                            {1, 1, 1},
		"no worker yet counts as one":          {1e6, 0, 16},
		"a worker too slow for a nonce a cell": {64, 1, 16},
	} {
		t.Run(name, func(t *testing.T) {
			size := DefaultCell(c.length, c.workers, rate)
			r := Range{End: c.length}
			require.NoError(t, CheckNewCell(r, size, c.workers))
			require.Equal(t, c.cells, newCells(r, size).Count())
		})
	}
	require.Equal(t, uint64(1), DefaultCell(10, 1, 0))
}

func TestValidateNamesTheFault(t *testing.T) {
	valid := Job{Kind: "list", Range: Range{End: 100}, Target: Target{0: 1}, Cell: 5, Submitted: time.UnixMilli(1)}
	for want, change := range map[string]func(*Job){
		`kind "Exec!": want 1 to 32 of a-z, 0-9 and -`: func(j *Job) { j.Kind = "Exec!" },
		`payload has 16385 bytes, at most 16384`:       func(j *Job) { j.Payload = make([]byte, MaxPayload+1) },
		`target is zero: no hash can be a hit`:         func(j *Job) { j.Target = Target{} },
		`stop 7 is neither first nor all`:              func(j *Job) { j.Stop = 7 },
		`range 4:4 is empty: its end is not part of it`: func(j *Job) {
			j.Range = Range{Start: 4, End: 4}
		},
		`range 9:4 is reversed: it ends before it starts`: func(j *Job) {
			j.Range = Range{Start: 9, End: 4}
		},
		`cell size is 0, want at least 1`: func(j *Job) { j.Cell = 0 },
		`cell size 1 cuts range 0:4294967296 into 4294967296 cells, at most 1048576: use 4096 or more`: func(j *Job) {
			j.Range, j.Cell = Range{End: 1 << 32}, 1
		},
		`name has 65 bytes, at most 64`:                            func(j *Job) { j.Name = strings.Repeat("x", 65) },
		`name "\x1b[2J" contains the unprintable character '\x1b'`: func(j *Job) { j.Name = "\x1b[2J" },
		`name "\xff" is not UTF-8`:                                 func(j *Job) { j.Name = "\xff" },
		`submitted 0001-01-01 00:00:00 +0000 UTC is before 1970`: func(j *Job) {
			j.Submitted = time.Time{}
		},
	} {
		j := valid
		change(&j)
		require.EqualError(t, j.Validate(), want)
	}
	valid.Name = "ночная смена №1"
	require.NoError(t, valid.Validate())
}

func TestUnknownKindNamesTheKnownOnes(t *testing.T) {
	_, err := NewKinds(ExecKind{}).Find("list")
	require.EqualError(t, err, `kind "list" is not known; known: exec`)
	_, err = NewKinds().Find("exec")
	require.EqualError(t, err, `kind "exec" is not known; known: none`)
}

func TestParseTargetAcceptsOnly32BytesOfHex(t *testing.T) {
	target, err := ParseTarget("00000000FFFF" + strings.Repeat("00", 26))
	require.NoError(t, err)
	require.Equal(t, Target{4: 0xff, 5: 0xff}, target)
	for text, want := range map[string]string{
		"":                       "target has 0 bytes, want 32 (64 hex digits, most significant first)",
		"ff":                     "target has 1 bytes, want 32 (64 hex digits, most significant first)",
		"fff":                    "target: 3 hex digits, an odd number: each byte needs two",
		"0xff":                   "target: 'x' at position 2 is not a hex digit",
		strings.Repeat("00", 32): "target is zero: no hash can be a hit",
	} {
		_, err := ParseTarget(text)
		require.EqualError(t, err, want)
	}
}

func TestHashIsFormattedInBitcoinByteOrder(t *testing.T) {
	h := Hash{0: 0x6f, 31: 0x01}
	require.Equal(t, "01"+strings.Repeat("00", 30)+"6f", h.String())
	require.Equal(t, byte(0x6f), h[0], "String leaves the hash alone")
	again, err := ParseHash(h.String())
	require.NoError(t, err)
	require.Equal(t, h, again)

	require.True(t, h.Meets(Target{0: 1, 31: 0x6f}), "equal is a hit")
	require.False(t, h.Meets(Target{0: 1, 31: 0x6e}))
	require.True(t, h.Meets(Target{0: 2}))
}

func FuzzParseProgram(f *testing.F) {
	f.Add([]byte("sum 2\nhi"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if p, err := parseProgram(data); err == nil {
			require.Equal(t, data, p.Payload())
		}
	})
}
