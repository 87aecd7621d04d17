package api

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/p2pnode/p2pnode/node/input"
)

// ParseProof parses a Proof from JSON and checks its format as Open does. White space and field order are free, but parsing is
// otherwise strict, so that no two parsers can read an accepted document differently: every field except text is required,
// duplicate and unknown fields are rejected, names must match exactly, and numbers and bytes must be in canonical form. Errors
// name the field.
func ParseProof(document []byte) (Proof, error) {
	switch {
	case len(document) > MaxProof:
		return Proof{}, fmt.Errorf("is larger than %d KiB", MaxProof>>10)
	case !utf8.Valid(document), bytes.IndexByte(document, 0) >= 0:
		return Proof{}, input.ErrNotText
	}
	var p Proof
	err := readObject(document, map[string]any{
		"schema": &p.Schema, "network": &p.Network, "topic": &p.Topic, "owner": &p.Owner, "key": &p.Key,
		"value": (*nullBytes)(&p.Value), "text": &p.Text, "version": &p.Version, "clock": &p.Clock, "deleted": &p.Deleted,
		"content_type": &p.ContentType, "written": &p.Written, "expires": &p.Expires, "ext": &p.Ext, "digest": &p.Digest,
		"signature": &p.Signature, "path": &p.Path,
	})
	if err != nil {
		return Proof{}, err
	}
	if _, _, err := p.Open(); err != nil {
		return Proof{}, err
	}
	return p, nil
}

// nullBytes is a byte field whose JSON value may be null.
type nullBytes []byte

// emptied is a list whose strings an objectText has cut out.
type emptied struct{}

// readObject decodes a JSON object. fields maps each field name to a pointer that receives its value.
func readObject(text []byte, fields map[string]any) error {
	in := newTokenReader(bytes.NewBuffer(text))
	if begin, err := in.ReadToken(); err != nil || begin.Kind() != '{' {
		return errors.New("is not a JSON object")
	}
	// A syntax error explains more than the wrong field that it causes, so the syntax is checked first.
	object, err := newTokenReader(bytes.NewBuffer(text)).ReadValue()
	if err != nil {
		return broken(err)
	}
	if len(bytes.Trim(text, " \t\r\n")) > len(object) {
		return errors.New("is followed by extra data")
	}
	seen := map[string]bool{}
	for hasMore(in) {
		token, _ := in.ReadToken() // the syntax is valid
		name := token.String()
		raw, _ := in.ReadValue()
		field, known := fields[name]
		switch {
		case !known:
			return fmt.Errorf("has an unknown field %q", clip(name))
		case seen[name]:
			return fmt.Errorf("%s: appears twice", name)
		}
		seen[name] = true
		if err := readField(raw, field); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if _, optional := fields[name].(**string); !seen[name] && !optional {
			return fmt.Errorf("%s: is missing", name)
		}
	}
	return nil
}

// newTokenReader returns a decoder that accepts the same syntax as package json. It does not remember names to find duplicates,
// which would take more memory than their text.
func newTokenReader(in io.Reader) *jsontext.Decoder {
	return jsontext.NewDecoder(in, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

// hasMore reports whether the current object or array has a further element. After a syntax error, the next read returns that error.
func hasMore(in *jsontext.Decoder) bool {
	kind := in.PeekKind()
	return kind != jsontext.KindInvalid && kind != '}' && kind != ']'
}

// broken returns the error for text that is truncated or is not JSON.
func broken(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("ends too early")
	}
	return errors.New("is not JSON: " + input.JSONMistake(err))
}

// readField decodes one value into the pointer field. It accepts only the canonical encoding of the field's type.
func readField(raw jsontext.Value, field any) error {
	switch field := field.(type) {
	case *bool:
		if *field = string(raw) == "true"; !*field && string(raw) != "false" {
			return errors.New("must be true or false")
		}
		return nil
	case *uint8:
		n, err := strconv.ParseUint(string(raw), 10, 8)
		if err != nil {
			return errors.New("must be a number from 0 to 255")
		}
		*field = uint8(n)
		return nil
	case *[]ProofStep:
		return readSteps(raw, field)
	case emptied:
		if raw[0] != '[' || len(bytes.TrimSpace(raw[1:len(raw)-1])) > 0 {
			return errors.New("must be a list of strings")
		}
		return nil
	case *nullBytes:
		if string(raw) == "null" {
			return nil
		}
		return readString(raw, (*[]byte)(field))
	case **string:
		*field = new(string)
		return readString(raw, *field)
	}
	return readString(raw, field)
}

// readString decodes a value that is encoded as a JSON string.
func readString(raw jsontext.Value, field any) error {
	token, err := newTokenReader(bytes.NewBuffer(raw)).ReadToken()
	if err != nil || token.Kind() != '"' {
		return errors.New("must be a string")
	}
	s := token.String()
	switch field := field.(type) {
	case *string:
		*field = s
	case *Uint64:
		if err := field.UnmarshalText([]byte(s)); err != nil {
			return err
		}
		if field.String() != s {
			return fmt.Errorf("%q must be %q", clip(s), field)
		}
	case *[]byte:
		b, err := base64.StdEncoding.DecodeString(s)
		if err != nil || base64.StdEncoding.EncodeToString(b) != s { // the decoder ignores line breaks and non-zero padding bits
			return errors.New("must be base64")
		}
		*field = b
	default:
		panic(fmt.Sprintf("api: a field of type %T", field))
	}
	return nil
}

// readSteps decodes a Merkle path of at most maxProofSteps steps.
func readSteps(raw jsontext.Value, steps *[]ProofStep) error {
	in := newTokenReader(bytes.NewBuffer(raw))
	if begin, err := in.ReadToken(); err != nil || begin.Kind() != '[' {
		return errors.New("must be a list")
	}
	*steps = []ProofStep{}
	for hasMore(in) {
		if len(*steps) == maxProofSteps {
			return fmt.Errorf("has more than %d steps", maxProofSteps)
		}
		element, _ := in.ReadValue() // readObject has checked the syntax
		var step ProofStep
		if err := readObject(element, map[string]any{"bit": &step.Bit, "sibling": &step.Sibling}); err != nil {
			return fmt.Errorf("step %d: %w", len(*steps), err)
		}
		*steps = append(*steps, step)
	}
	return nil
}
