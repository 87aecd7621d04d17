package api

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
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
	in := json.NewDecoder(bytes.NewReader(text))
	if begin, err := in.Token(); err != nil || begin != json.Delim('{') {
		return errors.New("is not a JSON object")
	}
	seen := map[string]bool{}
	for in.More() {
		name, raw, err := readMember(in)
		if err != nil {
			return err
		}
		field, known := fields[name]
		switch {
		case !known && !json.Valid(text): // the syntax error is the better explanation
			return broken(json.Unmarshal(text, new(json.RawMessage)))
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
	if _, err := in.Token(); err != nil {
		return broken(err)
	}
	if _, err := in.Token(); !errors.Is(err, io.EOF) {
		return errors.New("is followed by extra data")
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if _, optional := fields[name].(**string); !seen[name] && !optional {
			return fmt.Errorf("%s: is missing", name)
		}
	}
	return nil
}

func readMember(in *json.Decoder) (name string, raw json.RawMessage, err error) {
	token, err := in.Token()
	if err != nil {
		return "", nil, broken(err)
	}
	if err := in.Decode(&raw); err != nil {
		return "", nil, broken(err)
	}
	return token.(string), raw, nil // json.Decoder accepts only strings as names
}

// broken returns the error for text that is truncated or is not JSON.
func broken(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("ends too early")
	}
	return errors.New("is not JSON: " + input.JSONMistake(err))
}

// readField decodes one value into the pointer field. It accepts only the canonical encoding of the field's type.
func readField(raw json.RawMessage, field any) error {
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
func readString(raw json.RawMessage, field any) error {
	var s string
	if err := json.Unmarshal(raw, &s); err != nil || raw[0] != '"' {
		return errors.New("must be a string")
	}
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
func readSteps(raw json.RawMessage, steps *[]ProofStep) error {
	in := json.NewDecoder(bytes.NewReader(raw))
	if begin, err := in.Token(); err != nil || begin != json.Delim('[') {
		return errors.New("must be a list")
	}
	*steps = []ProofStep{}
	for in.More() {
		if len(*steps) == maxProofSteps {
			return fmt.Errorf("has more than %d steps", maxProofSteps)
		}
		var element json.RawMessage
		if err := in.Decode(&element); err != nil {
			return broken(err)
		}
		var step ProofStep
		if err := readObject(element, map[string]any{"bit": &step.Bit, "sibling": &step.Sibling}); err != nil {
			return fmt.Errorf("step %d: %w", len(*steps), err)
		}
		*steps = append(*steps, step)
	}
	return nil
}
