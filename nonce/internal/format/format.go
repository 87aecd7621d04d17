// Package format holds the textual forms that package nonce and its board share.
package format

import (
	"encoding/hex"
	"strings"
)

// MaxName is the limit on the name of a kind, a program or a cause, in bytes.
const MaxName = 32

// IsName reports whether name has 1 to MaxName characters from a-z, 0-9 and -.
func IsName(name string) bool {
	if len(name) == 0 || len(name) > MaxName {
		return false
	}
	for i := range len(name) {
		if c := name[i]; (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' {
			return false
		}
	}
	return true
}

// HexInto fills dst from exactly 2*len(dst) lowercase hex digits, the only encoding allowed in keys and values.
func HexInto(dst []byte, text string) bool {
	if len(text) != 2*len(dst) {
		return false
	}
	for i := range len(text) {
		if c := text[i]; (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return false
		}
	}
	_, err := hex.Decode(dst, []byte(text))
	return err == nil
}

// JoinList returns the text of a list, in which each item is followed by a newline.
func JoinList(items []string) []byte { return []byte(strings.Join(items, "\n") + "\n") }
