package input

import (
	"math"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// check requires that parse gives the value for each text in good, and an error that contains the message for each in bad.
func check[T any](t *testing.T, parse func(string) (T, error), good map[string]T, bad map[string]string) {
	t.Helper()
	for text, want := range good {
		got, err := parse(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
	for text, want := range bad {
		_, err := parse(text)
		require.ErrorContains(t, err, want, text)
	}
}

func TestIntegerParsing(t *testing.T) {
	check(t, Int[uint64], map[string]uint64{
		"0": 0, "010": 10, "+7": 7, " 7\r\n": 7, "1_000": 1000, "4 294 967 296": 1 << 32, "1\u00a0000": 1000, "64.0": 64,
		"1e9": 1e9, "1.5E6": 1.5e6, "1e19": 1e19, "0xffff": 0xffff, "0XFF_FF": 0xffff, "0x1e3": 0x1e3, "0b101": 5, "0o17": 15,
		"2^32": 1 << 32, "2**10": 1024, "2^64-1": math.MaxUint64, "10^3 + 1": 1001,
		"4Gi": 4 << 30, "64ki": 64 << 10, "1.5 Mi": 3 << 19, "10k": 10_000, "2M": 2e6, "1G": 1e9,
	}, map[string]string{
		"": "whole number", "many": "whole number", "1.5": "whole number", "1e-1": "whole number", "5m": "whole number",
		"1__0": "whole number", "1 2": "whole number", "0x": "whole number", "0b2": "whole number", "4GiB": "whole number",
		"1,000": "comma", "1.000,5": "comma", "1.000": "point", "-1": "negative", "2^64": "too large", "1e999": "too large",
	})
	check(t, Int[int32], map[string]int32{"-2Gi": math.MinInt32, "2^31-1": math.MaxInt32, "-0x10": -16},
		map[string]string{"2^31": "too large", "2^32": "too large", "-3Gi": "too small"})
	check(t, Int[int64], nil, map[string]string{"2^63": "too large"})
}

func TestFloatParsing(t *testing.T) {
	check(t, Float, map[string]float64{"8": 8, " -0.75": -0.75, "1_000.5": 1000.5, "1.234": 1.234, "1.5k": 1500, "2^10": 1024, "0xff": 255},
		map[string]string{"": "must be a number", "0,75": "comma", "500m": "must be a number", "1e999": "too large"})
}

func TestSize(t *testing.T) {
	check(t, func(text string) (int, error) { return Size(text, 1<<20) }, map[string]int{
		"64": 64, "2^6": 64, "64MiB": 64, "64 mib": 64, "64Mi": 64, "4Gi": 4096, "1.5GiB": 1536, "64MB": 61, "64m": 61, "4MB": 4, "8388608B": 8,
	}, map[string]string{"": "must be a size", "64 megs": "must be a size", "1,5GiB": "comma", "1.5": "whole number", "-1MiB": "negative"})
}

func TestDurationParsing(t *testing.T) {
	const day = 24 * time.Hour
	check(t, Duration, map[string]time.Duration{
		"0": 0, "500ms": 500 * time.Millisecond, "1h30m": 90 * time.Minute, "1h 30m": 90 * time.Minute, "90 minutes": 90 * time.Minute,
		"7d": 7 * day, "7D": 7 * day, "1.5d": 36 * time.Hour, "1w2d12h": 9*day + 12*time.Hour, "-1d": -day, "30 Sec": 30 * time.Second,
	}, map[string]string{
		"": "not a duration", "-": "not a duration", "5": "write 5s or 5m", "5M": "not a duration", "1y": "not a duration",
		"1d5": "not a duration", "1,5h": "comma", "999999d": "too large",
	})
}

func TestBoolAndLogLevelParsing(t *testing.T) {
	check(t, Bool, map[string]bool{"true": true, "YES": true, "On": true, "1": true, "T": true, "False": false, "no\r": false, "OFF": false},
		map[string]string{"": "true or false", "maybe": "true or false"})
	for text, want := range map[string]string{"DEBUG": "debug", " Warning": "warn", "ERR": "error", "Loud": "loud"} {
		require.Equal(t, want, Level(text))
	}
}

func TestListParsing(t *testing.T) {
	for _, text := range []string{"a,b,c", "a b\tc", "a\r\nb\r\nc\r\n", " a, b,,c, ", `["a", "b", "c"]`} {
		require.Equal(t, []string{"a", "b", "c"}, List(text), text)
	}
	require.Equal(t, []string{"[::1]:4747", "null", "a", "b"}, List("[::1]:4747", "null", "a,b"))
	require.Equal(t, []string{"", " ,"}, List("", " ,"), "an empty text must not become an empty list")
}

// FuzzValues checks that text which the standard library accepts keeps its meaning, and that no text causes a panic.
func FuzzValues(f *testing.F) {
	for _, text := range []string{"010", "-5", "2^64-1", "1_0.5e3 Ki", "0x1p4", "1w 2.5d", "1h30m", "T", "1.000"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		agrees(t, text, Int[int64], func(s string) (int64, error) { return strconv.ParseInt(s, 10, 64) })
		agrees(t, text, Int[uint64], func(s string) (uint64, error) { return strconv.ParseUint(s, 10, 64) })
		agrees(t, text, func(s string) (int, error) { return Size(s, 1<<20) }, strconv.Atoi)
		agrees(t, text, Duration, time.ParseDuration)
		agrees(t, text, Bool, strconv.ParseBool)
		got, _ := Float(text)
		if want, err := strconv.ParseFloat(text, 64); err == nil {
			require.Equal(t, math.Float64bits(want), math.Float64bits(got))
		}
		require.NotEmpty(t, List(text))
	})
}

func agrees[T any](t *testing.T, text string, ours, standard func(string) (T, error)) {
	got, err := ours(text)
	if want, refused := standard(text); refused == nil && len(text) <= maxNumber {
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}
