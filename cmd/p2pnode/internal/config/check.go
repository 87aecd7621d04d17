package config

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
	"github.com/p2pnode/p2pnode/node"
)

// checkTOML checks the encoding and syntax of a configuration file, and that its keys exist. The excerpts in its errors are go-toml's.
func checkTOML(file string, text []byte) error {
	for i, line := range bytes.Split(text, []byte("\n")) {
		if !utf8.Valid(line) {
			return node.NewError(node.CodeBadConfig, nil, fmt.Sprintf("%s:%d: the line is not UTF-8\n%d| %s", file, i+1, i+1, display.PlainLines(string(line))),
				"save the file as UTF-8")
		}
	}
	into := reflect.New(mirror(reflect.TypeFor[node.Config]()))
	err := toml.NewDecoder(bytes.NewReader(text)).DisallowUnknownFields().Decode(into.Interface())
	var unknown *toml.StrictMissingError
	var wrong *toml.DecodeError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &unknown):
		return unknownKeys(file, unknown)
	case errors.As(err, &wrong):
		return syntaxError(file, text, wrong)
	default:
		return node.NewError(node.CodeBadConfig, err, fmt.Sprintf("%s: %v", file, err), "")
	}
}

// mirror returns a type with the sections and keys of t, in which a key can have any value.
func mirror(t reflect.Type) reflect.Type {
	switch {
	case isTableList(t):
		return reflect.SliceOf(mirror(t.Elem()))
	case t.Kind() != reflect.Struct:
		return reflect.TypeFor[any]()
	}
	var fields []reflect.StructField
	for f := range t.Fields() {
		fields = append(fields, reflect.StructField{Name: f.Name, Type: mirror(f.Type), Tag: f.Tag})
	}
	return reflect.StructOf(fields)
}

// unknownKeys returns an error that lists every unknown key, with one suggestion for each.
func unknownKeys(file string, e *toml.StrictMissingError) error {
	var names, excerpts, meant []string
	for i := range e.Errors {
		key := strings.Join(e.Errors[i].Key(), ".")
		names = append(names, fmt.Sprintf("%q", key))
		excerpts = append(excerpts, strings.ReplaceAll(excerpt(&e.Errors[i]), "unknown field", "unknown key"))
		if best := LikelyKey(key); best != "" {
			meant = append(meant, fmt.Sprintf("%q", best))
		}
	}
	what := "unknown key "
	if len(names) > 1 {
		what = "unknown keys "
	}
	hint := ""
	if len(meant) > 0 {
		hint = "did you mean " + strings.Join(meant, " and ") + "?"
	}
	return node.NewError(node.CodeUnknownConfigKey, e,
		what+strings.Join(names, ", ")+" in "+file+"\n"+strings.Join(excerpts, "\n---\n"), hint)
}

// LikelyKey is the key that was meant by one that does not exist: the same one in another section, or one spelt alike.
func LikelyKey(key string) string {
	var keys []string
	last, best := key[strings.LastIndexByte(key, '.')+1:], ""
	for _, s := range fileSettings() {
		if strings.HasSuffix(s.Key, "."+last) && (best == "" || display.Edits(key, s.Key) < display.Edits(key, best)) {
			best = s.Key
		}
		keys = append(keys, s.Key)
	}
	if best != "" {
		return best
	}
	if best := display.Closest(key, keys); best != "" {
		return best
	}
	// The key may be both misspelt and missing its section.
	for _, k := range keys {
		if _, name, ok := strings.Cut(k, "."); ok && display.Closest(last, []string{name}) != "" {
			return k
		}
	}
	return ""
}

// unquoted matches a line whose value is not a string, an array or a table.
var unquoted = regexp.MustCompile(`^\s*([\w.]+)\s*=\s*([^\s"'\[{#][^"#]*?)\s*(#.*)?$`)

// syntaxError explains an error of go-toml without naming Go types.
func syntaxError(file string, text []byte, e *toml.DecodeError) error {
	message := strings.TrimPrefix(e.Error(), "toml: ")
	line, _ := e.Position()
	source := strings.Split(string(text), "\n")[line-1]
	said, hint := message, ""
	switch m := unquoted.FindStringSubmatch(source); {
	case strings.HasPrefix(message, "cannot "):
		said = "is a section: write [NAME] or [[NAME]] as 'p2pnode init' does, with its keys on the following lines"
	case strings.ContainsAny(source, "“”‘’"):
		hint = `replace the typographic quotes with "`
	case strings.ContainsFunc(source, func(r rune) bool { return r > unicode.MaxASCII && unicode.In(r, unicode.Zs, unicode.Cf) }):
		hint = "the line has a no-break space or an invisible character, as text copied from a web page can: type it again"
	case m != nil && !strings.Contains(message, "already"):
		hint = fmt.Sprintf("put the value in quotes: %s = %q", m[1], m[2])
	}
	what := fmt.Sprintf("%s:%d: ", file, line)
	if key := strings.Join(e.Key(), "."); key != "" {
		what += key + " "
	}
	return node.NewError(node.CodeBadConfig, e, what+said+"\n"+strings.ReplaceAll(excerpt(e), message, said), hint)
}

func excerpt(e *toml.DecodeError) string { return strings.TrimRight(e.String(), "\n") }
