package input

// This file parses durations, booleans, log levels and lists.

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// durationTerm matches the first number and unit of a duration.
var durationTerm = regexp.MustCompile(`^(\d+(?:_\d+)*(?:\.\d+)?|\.\d+) ?([a-zA-Zµμ]+) ?`)

// timeUnit returns the length of the named unit, or 0 if there is none. M is not a unit, because it can mean minutes or months.
func timeUnit(name string) time.Duration {
	if name == "M" {
		return 0
	}
	switch strings.ToLower(name) {
	case "ns":
		return time.Nanosecond
	case "us", "µs", "μs":
		return time.Microsecond
	case "ms", "msec", "millisecond", "milliseconds":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return 24 * time.Hour
	case "w", "week", "weeks":
		return 7 * 24 * time.Hour
	}
	return 0
}

// Duration parses what time.ParseDuration accepts, and also days of 24 hours, weeks, units in words and spaces: 7d, 1w 2d,
// 90 minutes. The result can be zero or negative.
func Duration(text string) (time.Duration, error) {
	text = squeeze(text)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		return 0, fmt.Errorf("has no unit: write %ss or %sm", text, text)
	}
	if withComma.MatchString(text) {
		return 0, errComma
	}
	invalid := errors.New("is not a duration: write 500ms, 5s, 5m, 1h30m or 7d")
	rest, negative := strings.CutPrefix(text, "-")
	if rest == "" || len(rest) > maxNumber {
		return 0, invalid
	}
	sum := new(big.Rat)
	for rest != "" {
		m := durationTerm.FindStringSubmatch(rest)
		if m == nil || timeUnit(m[2]) == 0 {
			return 0, invalid
		}
		n, _ := quantity(m[1])
		sum.Add(sum, n.Mul(n, big.NewRat(int64(timeUnit(m[2])), 1)))
		rest = rest[len(m[0]):]
	}
	if negative {
		sum.Neg(sum)
	}
	return fit[time.Duration](new(big.Int).Quo(sum.Num(), sum.Denom()))
}

// Word returns the name of a choice, such as a format or a status, in lower case and without surrounding white space.
func Word(text string) string { return strings.ToLower(strings.TrimSpace(text)) }

// Bool parses true, yes, on, t, y or 1, and false, no, off, f, n or 0, in any case.
func Bool(text string) (bool, error) {
	switch Word(text) {
	case "true", "yes", "on", "t", "y", "1":
		return true, nil
	case "false", "no", "off", "f", "n", "0":
		return false, nil
	}
	return false, errors.New("must be true or false (or yes, no, on, off)")
}

// Level is Word for a log level. It also turns warning into warn and err into error. It does not check that the level exists.
func Level(text string) string {
	switch word := Word(text); word {
	case "warning":
		return "warn"
	case "err":
		return "error"
	default:
		return word
	}
}

// List splits each text at commas and white space, or reads it as a JSON array of strings. A text without any item is returned as
// one item, for the caller to reject: it usually comes from an unset shell variable, and an empty list can mean "allow all".
func List(texts ...string) []string {
	all := []string{}
	for _, text := range texts {
		var items []string
		if json.Unmarshal([]byte(text), &items) != nil || items == nil {
			items = strings.FieldsFunc(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
		}
		if len(items) == 0 {
			items = []string{text}
		}
		all = append(all, items...)
	}
	return all
}
