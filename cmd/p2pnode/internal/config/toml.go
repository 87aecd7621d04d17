package config

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
)

// This file reads the settings from config.toml. It parses each value from its source text, as if it came from a flag: a tag
// written as 1.10 must not become 1.1.

// tomlNode is a value or a table of a TOML document.
type tomlNode struct {
	kind   unstable.Kind // Table for any table, and Array for any array
	line   int           // where its key first appears, from 1
	name   string        // the last part of its key
	text   string        // a scalar, without quotes and escapes
	values []*tomlNode   // the items of an array or the fields of a table, in order
}

// field returns the named field of a table, and creates it as an empty table if needed.
func (l *tomlNode) field(name string, line int) *tomlNode {
	if i := slices.IndexFunc(l.values, func(f *tomlNode) bool { return f.name == name }); i >= 0 {
		return l.values[i]
	}
	l.values = append(l.values, &tomlNode{kind: unstable.Table, line: line, name: name})
	return l.values[len(l.values)-1]
}

func (l *tomlNode) scalar() bool { return l.kind != unstable.Table && l.kind != unstable.Array }

// String returns l for a message.
func (l *tomlNode) String() string {
	switch l.kind {
	case unstable.String:
		return strconv.Quote(l.text)
	case unstable.Array:
		return "[…]"
	case unstable.Table:
		return "{…}"
	}
	return l.text
}

// parseTOML returns the root table of a document that checkTOML has accepted.
func parseTOML(text []byte) *tomlNode {
	var p tomlParser
	p.Reset(text)
	root := &tomlNode{kind: unstable.Table}
	for table := root; p.NextExpression(); {
		switch e := p.Expression(); e.Kind {
		case unstable.Table:
			table, _ = p.find(root, e)
		case unstable.ArrayTable:
			list, line := p.find(root, e)
			table = &tomlNode{kind: unstable.Table, line: line}
			list.kind, list.values = unstable.Array, append(list.values, table)
		case unstable.KeyValue:
			p.assign(table, e)
		}
	}
	return root
}

type tomlParser struct {
	unstable.Parser
	counted  uint32 // bytes of the document
	newlines int    // among those
}

// lineAt returns the line of an offset, which must not precede the last one. Parser.Shape counts from the start each time, which takes
// many seconds for thousands of tables.
func (p *tomlParser) lineAt(offset uint32) int {
	p.newlines += bytes.Count(p.Data()[p.counted:offset], []byte("\n"))
	p.counted = offset
	return p.newlines + 1
}

// find follows the dotted key of e from a table, and also returns the line of e.
func (p *tomlParser) find(l *tomlNode, e *unstable.Node) (found *tomlNode, line int) {
	for key := e.Key(); key.Next(); {
		if l.kind == unstable.Array && len(l.values) > 0 {
			l = l.values[len(l.values)-1]
		}
		line = p.lineAt(key.Node().Raw.Offset)
		l = l.field(string(key.Node().Data), line)
	}
	return l, line
}

func (p *tomlParser) assign(table *tomlNode, pair *unstable.Node) {
	l, _ := p.find(table, pair)
	p.fill(l, pair.Value())
}

func (p *tomlParser) fill(l *tomlNode, value *unstable.Node) {
	switch value.Kind {
	case unstable.InlineTable:
		l.kind = unstable.Table
		for pairs := value.Children(); pairs.Next(); {
			p.assign(l, pairs.Node())
		}
	case unstable.Array:
		l.kind = unstable.Array
		for items := value.Children(); items.Next(); {
			item := &tomlNode{line: l.line}
			p.fill(item, items.Node())
			l.values = append(l.values, item)
		}
	default:
		l.kind, l.text = value.Kind, string(value.Data)
	}
}

// LinesOf returns the line, from 1, on which each section and setting of a configuration file first appears.
func LinesOf(text []byte) map[string]int {
	lines := map[string]int{}
	for _, section := range parseTOML(text).values {
		lines[strings.ToLower(section.name)] = section.line
		for _, l := range section.values {
			lines[strings.ToLower(section.name+"."+l.name)] = l.line
		}
	}
	return lines
}

// ReadTOML returns the settings in the text of a configuration file, or an error that lists every value that it cannot parse.
func ReadTOML(file string, text []byte) (tree, error) {
	if err := checkTOML(file, text); err != nil {
		return nil, err
	}
	var r settingsReader
	all := r.table(parseTOML(text), reflect.TypeFor[node.Config](), "")
	cause := &node.ConfigError{Faults: r.faults}
	switch len(r.faults) {
	case 0:
		return all, nil
	case 1:
		source := strings.Split(string(text), "\n")[r.line-1]
		detail := fmt.Sprintf("%s:%d: %s %s\n%d| %s", file, r.line, r.faults[0].Field, r.faults[0].Want, r.line, display.PlainLines(source))
		return nil, node.NewError(node.CodeBadConfig, cause, detail, "")
	}
	return nil, node.NewError(node.CodeBadConfig, cause, file+": "+cause.Error(), "")
}

// settingsReader turns TOML nodes into the values of settings, and collects the faults.
type settingsReader struct {
	faults []node.Fault
	line   int // of the last fault
}

func (r *settingsReader) fault(key string, l *tomlNode, want string) {
	r.faults, r.line = append(r.faults, node.Fault{Field: key, Value: l.String(), Want: want}), l.line
}

// table reads the fields of the struct type t. Keys may be in any case, as in checkTOML.
func (r *settingsReader) table(table *tomlNode, t reflect.Type, prefix string) map[string]any {
	all := map[string]any{}
	for f := range t.Fields() {
		name := f.Tag.Get(TOMLTag)
		for _, l := range table.values {
			if !strings.EqualFold(l.name, name) {
				continue
			}
			if _, twice := all[name]; twice {
				r.fault(prefix+name, l, "appears twice, in different case")
			}
			all[name] = r.value(l, Setting{prefix + name, f.Type, f.Tag})
		}
	}
	return all
}

func (r *settingsReader) value(l *tomlNode, s Setting) any {
	switch {
	case s.Type.Kind() == reflect.Struct:
		return r.table(l, s.Type, s.Key+".")
	case isTableList(s.Type):
		items := l.values
		if l.kind == unstable.Table { // [handler] for [[handler]]
			items = []*tomlNode{l}
		}
		tables := []any{}
		for i, item := range items {
			tables = append(tables, r.table(item, s.Type.Elem(), fmt.Sprintf("%s[%d].", s.Key, i+1)))
		}
		return tables
	}
	value, err := parseNode(l, s)
	if err != nil {
		r.fault(s.Key, l, err.Error())
	}
	return value
}

// parseNode returns the value of a setting that is not a section.
func parseNode(l *tomlNode, s Setting) (any, error) {
	wrongKind := fmt.Errorf("must be %s", kindOf(s.Type))
	var texts []string
	pairs := map[string]string{}
	if l.scalar() {
		texts = []string{l.text}
	}
	for _, item := range l.values {
		if !item.scalar() {
			return nil, wrongKind
		}
		texts, pairs[item.name] = append(texts, item.text), item.text
	}
	switch kind := s.Type.Kind(); {
	case l.kind == unstable.Table && kind == reflect.Map:
		return pairs, nil
	case l.kind == unstable.Table, l.kind == unstable.Array && !isList(s.Type) && kind != reflect.Map,
		l.kind != unstable.String && s.Type == durationType, l.kind == unstable.Bool && kind != reflect.Bool:
		return nil, wrongKind
	case s.Type == prefixListType && l.kind == unstable.Array && len(input.List(texts...)) > len(texts):
		return nil, errors.New("cannot have a space or a comma in a prefix") // the parts would match more keys
	case strings.HasSuffix(s.Key, "].tags"): // those of a service are any text
		return texts, nil
	case strings.HasSuffix(s.Key, "command"): // arguments are never split
		if l.scalar() && strings.ContainsFunc(l.text, unicode.IsSpace) {
			return nil, fmt.Errorf("%w, because no shell splits it into arguments", wrongKind)
		}
		return texts, nil
	}
	return s.Parse(texts...)
}
