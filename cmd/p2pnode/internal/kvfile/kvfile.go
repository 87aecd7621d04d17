// Package kvfile reads and writes files of keys and values: JSON objects, .env files and the output of "consul kv export".
package kvfile

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"unicode/utf8"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The names of the formats.
const (
	JSON   = "json"
	Env    = "env"
	Consul = "consul"
)

// ErrTooManyKeys is returned for a file that exceeds Options.MaxKeys.
var ErrTooManyKeys = errors.New("too many keys")

// Entry is one key of a file.
type Entry struct {
	Key   string
	Value []byte
	Null  bool // the file gives JSON's null instead of a value
	Line  int  // counted from 1

	// Relative says that a prefix was removed from Key. Only the format Consul records it, whose keys are otherwise whole.
	Relative bool
}

// File is the content of a file.
type File struct {
	Format   string
	Entries  []Entry // in the order of the file, with distinct keys
	Warnings []error // each names a line that may not be read as it was meant
}

// Options are the options of Parse.
type Options struct {
	Format  string // "" detects it from the content
	Prefix  string // is put before every key, unless all keys of a Consul export begin with it
	MaxKeys int

	Relative bool // Prefix is put before the keys of a Consul export in any case
}

// Parse reads text, which must have LF line ends and no byte order mark, as package input returns it. Every error but ErrTooManyKeys
// names a line. No error quotes a value, which may be a secret.
func Parse(text []byte, o Options) (File, error) {
	if err := checkEncoding(text); err != nil {
		return File{}, err
	}
	if o.Format == "" {
		o.Format = detect(text)
	}
	c := collector{options: o, file: File{Format: o.Format}, index: map[string]int{}}
	parse := parseJSON
	if o.Format == Env {
		parse = parseEnv
	}
	if err := parse(text, &c); err != nil {
		if o.Format == Env && yamlStart.Match(text[len(preamble.Find(text)):]) {
			return File{}, fmt.Errorf("%w; the file looks like YAML, which is not supported: convert it to JSON", err)
		}
		return File{}, err
	}
	return c.file, nil
}

// Marshal returns entries in a format, such that Parse reads the same keys and values. It fails if the format cannot hold one of them.
func Marshal(entries []Entry, format string) ([]byte, error) {
	if format == Consul {
		return marshalConsul(entries)
	}
	for _, e := range entries {
		if !utf8.Valid(e.Value) || format == Env && bytes.IndexByte(e.Value, 0) >= 0 {
			return nil, fmt.Errorf("the value of %q is binary, which the format %s cannot hold", e.Key, format)
		}
	}
	if format == Env {
		return marshalEnv(entries)
	}
	return marshalObject(entries)
}

func lineError(line int, format string, args ...any) error {
	return fmt.Errorf("line %d: %s", line, fmt.Sprintf(format, args...))
}

func checkEncoding(text []byte) error {
	n := 0
	for line := range bytes.Lines(text) {
		if n++; !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
			return lineError(n, "not valid text; save the file as UTF-8")
		}
	}
	return nil
}

var (
	preamble   = regexp.MustCompile(`^(?:\s|(?:#|//).*|/\*(?s:.*?)\*/)*`) // white space and comments
	yamlStart  = regexp.MustCompile(`^(?:---\s|%YAML|- |["']?[\pL\d_./-]+["']?:(?:\s|$))`)
	iniSection = regexp.MustCompile(`^\[\pL`)
)

func detect(text []byte) string {
	switch text = text[len(preamble.Find(text)):]; {
	case bytes.HasPrefix(text, []byte("{")):
		return JSON
	case bytes.HasPrefix(text, []byte("[")) && !iniSection.Match(text):
		return Consul
	}
	return Env
}

// collector checks and gathers the entries that a parser finds.
type collector struct {
	options Options
	file    File
	index   map[string]int // of each key in file.Entries
}

// maxWarnings keeps a file with a systematic flaw from filling the screen.
const maxWarnings = 10

func (c *collector) warn(line int, format string, args ...any) {
	switch n := len(c.file.Warnings); {
	case n < maxWarnings:
		c.file.Warnings = append(c.file.Warnings, lineError(line, format, args...))
	case n == maxWarnings:
		c.file.Warnings = append(c.file.Warnings, lineError(line, "further warnings, from this line on, are not shown"))
	}
}

func (c *collector) add(e Entry) error {
	e.Key = c.options.Prefix + e.Key
	i, repeated := c.index[e.Key]
	switch {
	case e.Key == "":
		return lineError(e.Line, "the key is empty")
	case len(e.Key) > wire.MaxKey:
		return lineError(e.Line, "the key has %d bytes, the limit is %d", len(e.Key), wire.MaxKey)
	case len(e.Value) > wire.MaxValue:
		return lineError(e.Line, "the value of %q has %d bytes, the limit is %d", e.Key, len(e.Value), wire.MaxValue)
	case repeated:
		return c.repeat(&c.file.Entries[i], e)
	case len(c.file.Entries) == c.options.MaxKeys:
		return ErrTooManyKeys
	}
	c.index[e.Key] = len(c.file.Entries)
	c.file.Entries = append(c.file.Entries, e)
	return nil
}

// repeat handles a second entry for a key. Overriding an earlier line is customary only in .env files.
func (c *collector) repeat(old *Entry, e Entry) error {
	if old.Null == e.Null && bytes.Equal(old.Value, e.Value) {
		return nil
	}
	if c.file.Format != Env {
		return lineError(e.Line, "%q already has another value on line %d; remove one of them", e.Key, old.Line)
	}
	c.warn(e.Line, "%q replaces the value on line %d", e.Key, old.Line)
	*old = e
	return nil
}
