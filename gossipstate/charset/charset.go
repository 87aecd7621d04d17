// Package charset classifies characters in the same way with every version of Go. The tables of package unicode grow with
// each version, so a node that used them for shared or stored text would accept what another node refuses.
//
// A reader refuses only the fixed set [Unprintable]. A writer keeps to the narrower set [Portable], which every release accepts.
// The package is pure.
//
// Not a supported API: it may change in any release.
package charset

import (
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/rangetable"
)

type span struct{ first, last rune }

// PROTOCOL.md lists these characters, so they must not change.
var (
	// controls are the categories Cc, Cf, Co, Cs, Zl and Zp of Unicode 15.0.
	controls = []span{
		{0x0000, 0x001f}, {0x007f, 0x009f}, {0x00ad, 0x00ad}, {0x0600, 0x0605}, {0x061c, 0x061c}, {0x06dd, 0x06dd},
		{0x070f, 0x070f}, {0x0890, 0x0891}, {0x08e2, 0x08e2}, {0x180e, 0x180e}, {0x200b, 0x200f}, {0x2028, 0x202e},
		{0x2060, 0x2064}, {0x2066, 0x206f}, {0xd800, 0xf8ff}, {0xfeff, 0xfeff}, {0xfff9, 0xfffb}, {0x110bd, 0x110bd},
		{0x110cd, 0x110cd}, {0x13430, 0x1343f}, {0x1bca0, 0x1bca3}, {0x1d173, 0x1d17a}, {0xe0001, 0xe0001},
		{0xe0020, 0xe007f}, {0xf0000, 0xffffd}, {0x100000, 0x10fffd},
	}
	// otherSpaces are the category Zs of Unicode 15.0, without U+0020.
	otherSpaces = []span{
		{0x00a0, 0x00a0}, {0x1680, 0x1680}, {0x2000, 0x200a}, {0x202f, 0x202f}, {0x205f, 0x205f}, {0x3000, 0x3000},
	}
)

// unicode15 holds the characters that Go 1.26 knows. A node of release 0.8 that was built with it refuses all others.
var unicode15 = rangetable.Assigned("15.0.0")

func in(spans []span, r rune) bool {
	return slices.ContainsFunc(spans, func(s span) bool { return s.first <= r && r <= s.last })
}

// Control reports whether r is a control, format or private-use character, or separates lines or paragraphs.
func Control(r rune) bool { return in(controls, r) }

// Unprintable reports whether r is a [Control] character, or a space other than U+0020. An unassigned code point is neither.
func Unprintable(r rune) bool { return Control(r) || in(otherSpaces, r) }

// Portable reports whether r is a printable character of Unicode 15.0.
func Portable(r rune) bool { return !Unprintable(r) && unicode.Is(unicode15, r) }

// Lower returns s in lower case, by the simple case mapping of Unicode 15.0. Unicode never changes a pair of existing letters.
func Lower(s string) string {
	return strings.Map(func(r rune) rune {
		if lower := unicode.ToLower(r); unicode.Is(unicode15, r) && unicode.Is(unicode15, lower) {
			return lower
		}
		return r
	}, s)
}
