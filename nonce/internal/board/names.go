package board

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"strings"
	"unicode/utf8"

	"github.com/p2pnode/p2pnode/nonce"
)

// maxDepth bounds the nesting of objects and lists in a value. This package's own values are nested two levels deep.
const maxDepth = 16

// checkNames rejects a value that JSON decoders in different languages could read differently: one that is not UTF-8, or that has a
// duplicate field name or a name with characters other than a-z, 0-9 and _. Go uses the last of duplicate names and matches Kind to
// kind; other decoders do neither.
func checkNames(value []byte) error {
	if !utf8.Valid(value) {
		return refuse(nonce.Malformed, "value is not UTF-8")
	}
	d := jsontext.NewDecoder(bytes.NewBuffer(value), jsontext.AllowInvalidUTF8(true)) // which includes an escaped lone surrogate
	for {
		token, err := d.ReadToken()
		if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok && errors.Is(err, jsontext.ErrDuplicateName) {
			return refuse(nonce.Malformed, "name %.40q appears twice in one object", syntax.JSONPointer.LastToken())
		}
		if err != nil {
			return nil // end of input, or invalid JSON, for which decoding gives a better error
		}
		if d.StackDepth() > maxDepth {
			return refuse(nonce.TooLarge, "value is nested more than %d levels deep", maxDepth)
		}
		parent, tokens := d.StackIndex(d.StackDepth())
		if isName := parent == '{' && tokens%2 == 1; isName && strings.ContainsFunc(token.String(), notInName) {
			return refuse(nonce.Malformed, "name %.40q has characters other than a-z, 0-9 and _", token.String())
		}
	}
}

func notInName(c rune) bool { return (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '_' }
