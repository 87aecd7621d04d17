package input

// This file parses numbers and sizes. The arithmetic is exact, so that 1e18 and 2^64-1 lose no digits.

import (
	"errors"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// maxNumber limits the text of a number, in bytes. With the limits on exponents below, it bounds the cost of parsing.
const maxNumber = 100

var (
	prefixed = regexp.MustCompile(`^[+-]?0[xXoObB][0-9a-fA-F_]+$`)
	power    = regexp.MustCompile(`^(\d+) ?(?:\^|\*\*) ?(\d{1,3})(?: ?([+-]) ?(\d+))?$`)
	decimal  = regexp.MustCompile(`^([+-]?(?:(?:\d{1,3}(?: \d{3})+|\d+(?:_\d+)*)(?:\.\d+(?:_\d+)*)?|\.\d+)(?:[eE][+-]?\d{1,3})?) ?([a-zA-Z]*)$`)

	// A comma or a point in these can separate either thousands or decimals.
	withComma = regexp.MustCompile(`^[+-]?[\d.]+,\d`)
	withPoint = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}\.\d{3}$`)

	errComma = errors.New("has a comma, which can mean thousands or decimals: write 1_000 or 1.5")
)

// multipliers holds the value of each suffix, in lower case.
var multipliers = map[string]int64{
	"": 1, "k": 1e3, "m": 1e6, "g": 1e9, "t": 1e12, "ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
}

// squeeze trims text and replaces each run of white space in it, including no-break spaces, with one space.
func squeeze(text string) string { return strings.Join(strings.Fields(text), " ") }

// quantity splits text into a number and the letters after it. The number is nil if there is none.
func quantity(text string) (n *big.Rat, suffix string) {
	if text = squeeze(text); len(text) > maxNumber {
		return nil, ""
	}
	if prefixed.MatchString(text) {
		if i, ok := new(big.Int).SetString(text, 0); ok {
			return new(big.Rat).SetInt(i), ""
		}
	}
	if m := power.FindStringSubmatch(text); m != nil {
		base, _ := new(big.Int).SetString(m[1], 10)
		exponent, _ := new(big.Int).SetString(m[2], 10)
		offset, _ := new(big.Int).SetString(m[3]+"0"+m[4], 10)
		return new(big.Rat).SetInt(base.Add(base.Exp(base, exponent, nil), offset)), ""
	}
	if m := decimal.FindStringSubmatch(text); m != nil {
		n, _ = new(big.Rat).SetString(strings.NewReplacer("_", "", " ", "").Replace(m[1]))
		return n, m[2]
	}
	return nil, ""
}

// number parses a number with an optional multiplier. want is the error for text that is not one.
func number(text, want string) (*big.Rat, error) {
	n, suffix := quantity(text)
	factor, known := multipliers[strings.ToLower(suffix)]
	switch {
	case withComma.MatchString(squeeze(text)):
		return nil, errComma
	case n == nil || !known || suffix == "m": // m can be milli or minutes
		return nil, errors.New(want)
	}
	return n.Mul(n, big.NewRat(factor, 1)), nil
}

// integer is the constraint of Int.
type integer interface {
	~int | ~int32 | ~int64 | ~uint | ~uint32 | ~uint64
}

// Int parses a whole number that fits T: 1000, 1_000, 1 000, 1e3, 0x3e8, 2^10, 2^32-1, or a number with one of the suffixes k, M,
// G, T (powers of 1000) and Ki, Mi, Gi, Ti (powers of 1024). Leading zeros do not mean octal.
func Int[T integer](text string) (T, error) {
	const want = "must be a whole number, such as 1000, 1e9, 2^32, 0xffff or 4Ki"
	n, err := number(text, want)
	switch {
	case err != nil:
		return 0, err
	case withPoint.MatchString(squeeze(text)):
		return 0, errors.New("has a point, which can mean thousands or decimals: write a whole number, such as 1000 or 1_000")
	case !n.IsInt():
		return 0, errors.New(want)
	}
	return fit[T](n.Num())
}

func fit[T integer](n *big.Int) (T, error) {
	if v := T(n.Uint64()); n.IsUint64() && v >= 0 && uint64(v) == n.Uint64() {
		return v, nil
	}
	if v := T(n.Int64()); n.IsInt64() && v < 0 && int64(v) == n.Int64() {
		return v, nil
	}
	switch unsigned := T(0)-1 > 0; {
	case n.Sign() > 0:
		return 0, errors.New("is too large")
	case unsigned:
		return 0, errors.New("must not be negative")
	}
	return 0, errors.New("is too small")
}

// Float parses what strconv.ParseFloat accepts, including NaN and Inf, and the forms of Int with or without a fraction.
func Float(text string) (float64, error) {
	f, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	if err == nil {
		return f, nil
	}
	n, err := number(text, "must be a number, such as 8, 0.75 or 1e6")
	if err != nil {
		return 0, err
	}
	if f, _ = n.Float64(); math.IsInf(f, 0) {
		return 0, errors.New("is too large")
	}
	return f, nil
}

// Size parses an amount of data, and returns it as the nearest whole number of units of the given size in bytes. Text without a
// suffix is in those units already. The suffixes are B and those of Int with an optional B, in any case: 64MiB, 1.5 GB, 512k.
func Size(text string, unit int64) (int, error) {
	n, suffix := quantity(text)
	factor, known := multipliers[strings.TrimSuffix(strings.ToLower(suffix), "b")]
	switch {
	case withComma.MatchString(squeeze(text)):
		return 0, errComma
	case n == nil || !known:
		return 0, errors.New("must be a size, such as 512KiB, 64MiB or 1GB")
	case suffix == "":
		return Int[int](text)
	case n.Sign() < 0:
		return 0, errors.New("must not be negative")
	}
	n.Add(n.Mul(n, big.NewRat(factor, unit)), big.NewRat(1, 2))
	return fit[int](new(big.Int).Quo(n.Num(), n.Denom()))
}
