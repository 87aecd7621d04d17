package kvfile

// This file holds the format of "consul kv export".

import (
	"encoding/json"
	"slices"
	"strings"
)

func (r *jsonReader) consulExport() error {
	var entries []Entry
	err := r.elements(func() error {
		e, err := r.consulEntry()
		if isFolder := strings.HasSuffix(e.Key, "/") && len(e.Value) == 0; !isFolder { // Consul's web interface makes those
			entries = append(entries, e)
		}
		return err
	})
	if err == nil {
		err = r.to.choosePrefix(entries)
	}
	for i := 0; err == nil && i < len(entries); i++ {
		err = r.to.add(entries[i])
	}
	return err
}

// choosePrefix drops the prefix if the entries have it already, since Consul exports whole keys.
func (c *collector) choosePrefix(entries []Entry) error {
	prefix := c.options.Prefix
	has := func(e Entry) bool { return !e.Relative && strings.HasPrefix(e.Key, prefix) }
	with := slices.IndexFunc(entries, has)
	if prefix == "" || c.options.Relative || with < 0 {
		return nil
	}
	if without := slices.IndexFunc(entries, func(e Entry) bool { return !has(e) }); without >= 0 {
		return lineError(entries[without].Line, "%q is outside %q, but %q already has that prefix; "+
			"export only the keys under it, or add --relative to put it before every key", entries[without].Key, prefix, entries[with].Key)
	}
	c.warn(entries[0].Line, "all keys already begin with %q, so it is not added again; --relative would add it", prefix)
	c.options.Prefix = ""
	return nil
}

func (r *jsonReader) consulEntry() (Entry, error) {
	_, line := r.peek()
	var e struct {
		Key      string
		Flags    *uint64 // Consul always writes it; in a list from elsewhere, the values may only look like base64
		Value    json.RawMessage
		Relative bool
	}
	if err := r.Decode(&e); err != nil || e.Value == nil || e.Flags == nil {
		return Entry{}, lineError(line, `expected {"key": TEXT, "flags": NUMBER, "value": BASE64}, as 'consul kv export' writes it`)
	}
	var value []byte
	if err := json.Unmarshal(e.Value, &value); err != nil {
		return Entry{}, lineError(line, "the value of %q is not base64", e.Key)
	}
	if *e.Flags != 0 {
		r.to.warn(line, "the flags of %q are not stored", e.Key)
	}
	return Entry{Key: e.Key, Value: value, Line: line, Relative: e.Relative}, nil
}

func marshalConsul(entries []Entry) ([]byte, error) {
	type element struct {
		Key      string `json:"key"`
		Flags    uint64 `json:"flags"`
		Value    []byte `json:"value"`
		Relative bool   `json:"relative,omitempty"` // Consul ignores it
	}
	array := make([]element, len(entries))
	for i, e := range entries {
		array[i] = element{Key: e.Key, Value: append([]byte{}, e.Value...), Relative: e.Relative}
	}
	return marshalIndented(array)
}
