package nonce

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
)

// maxDepth bounds the nesting of objects and lists in a value. This package's own values are nested two levels deep.
const maxDepth = 16

// checkNames rejects a value that JSON decoders in different languages could read differently: one that is not UTF-8, or that has a
// duplicate field name or a name with characters other than a-z, 0-9 and _. Go uses the last of duplicate names and matches Kind to
// kind; other decoders do neither.
func checkNames(value []byte) error {
	if !utf8.Valid(value) {
		return refuse(Malformed, "value is not UTF-8")
	}
	var open []map[string]bool // for each open object, the names seen so far; nil for a list
	isName := false            // the next token is a name
	d := json.NewDecoder(bytes.NewReader(value))
	d.UseNumber()
	for {
		token, err := d.Token()
		if err != nil {
			return nil // end of input, or invalid JSON, for which decoding gives a better error
		}
		switch token := token.(type) {
		case json.Delim:
			switch token {
			case '{':
				open = append(open, map[string]bool{})
			case '[':
				open = append(open, nil)
			default:
				open = open[:len(open)-1]
			}
			if len(open) > maxDepth {
				return refuse(TooLarge, "value is nested more than %d levels deep", maxDepth)
			}
		case string:
			if isName {
				if err := checkName(token, open[len(open)-1]); err != nil {
					return err
				}
				isName = false
				continue // the next token is the field's value
			}
		}
		isName = len(open) > 0 && open[len(open)-1] != nil
	}
}

// checkName validates a field name and adds it to the names seen in its object.
func checkName(name string, seen map[string]bool) error {
	for i := range len(name) {
		if c := name[i]; (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '_' {
			return refuse(Malformed, "name %.40q has characters other than a-z, 0-9 and _", name)
		}
	}
	if seen[name] {
		return refuse(Malformed, "name %.40q appears twice in one object", name)
	}
	seen[name] = true
	return nil
}
