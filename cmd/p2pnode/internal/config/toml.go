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

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
)

// This file reads the settings from config.toml. It parses each value from its source text, as if it came from a flag: a tag
// written as 1.10 must not become 1.1.

// tomlNode is a value or a table of a TOML document.
type tomlNode struct {
	kind   unstable.Kind // Table for any table, and Array for any array
	line   int           // where its key first appears, from 1
	offset int           // the same in bytes
	name   string        // the last part of its key
	text   string        // a scalar, without quotes and escapes
	values []*tomlNode   // the items of an array or the fields of a table, in order
}

// maxTableKeys limits the keys of one table, because the search for a repeated key takes quadratic time, also in go-toml. No
// section or map can have as many.
const maxTableKeys = 512

// field returns the field of a table that has the name of f, and adds f if there is none.
func (l *tomlNode) field(f *tomlNode) *tomlNode {
	searched := l.values[:min(len(l.values), maxTableKeys)]
	if i := slices.IndexFunc(searched, func(old *tomlNode) bool { return old.name == f.name }); i >= 0 {
		return l.values[i]
	}
	l.values = append(l.values, f)
	return f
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

// parseTOML returns the root table of a document, up to a syntax error. It does not notice a key that is defined twice.
func parseTOML(text []byte) (*tomlNode, error) {
	var p tomlParser
	p.Reset(text)
	root := &tomlNode{kind: unstable.Table}
	for table := root; p.NextExpression(); {
		switch e := p.Expression(); e.Kind {
		case unstable.Table:
			table, _ = p.find(root, e)
		case unstable.ArrayTable:
			list, key := p.find(root, e)
			table = &tomlNode{kind: unstable.Table, line: key.line, offset: key.offset}
			list.kind, list.values = unstable.Array, append(list.values, table)
		case unstable.KeyValue:
			p.assign(table, e)
		}
	}
	return root, p.Error()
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

// find follows the dotted key of e from a table, and also returns the last part of that key.
func (p *tomlParser) find(l *tomlNode, e *unstable.Node) (found, part *tomlNode) {
	for key := e.Key(); key.Next(); {
		if l.kind == unstable.Array && len(l.values) > 0 {
			l = l.values[len(l.values)-1]
		}
		offset := key.Node().Raw.Offset
		part = &tomlNode{kind: unstable.Table, line: p.lineAt(offset), offset: int(offset), name: string(key.Node().Data)}
		l = l.field(part)
	}
	return l, part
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
			item := &tomlNode{line: l.line, offset: l.offset}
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
	root, _ := parseTOML(text) // it has been loaded
	for _, section := range root.values {
		lines[strings.ToLower(section.name)] = section.line
		for _, l := range section.values {
			lines[strings.ToLower(section.name+"."+l.name)] = l.line
		}
	}
	return lines
}

// ReadTOML returns the settings in the text of a configuration file, or an error that lists its mistakes.
func ReadTOML(file string, text []byte) (tree, error) {
	doc := document{file, text}
	if err := doc.checkEncoding(); err != nil {
		return nil, err
	}
	root, err := parseTOML(text)
	if err != nil {
		return nil, doc.syntaxError(err)
	}
	var r settingsReader
	all := r.table(root, reflect.TypeFor[node.Config](), "")
	cause := &node.ConfigError{Faults: r.faults}
	switch {
	case len(r.unknown) > 0:
		return nil, doc.unknownKeys(r.unknown)
	case len(r.faults) == 1:
		detail := fmt.Sprintf("%s:%d: %s %s\n", file, r.last.line, r.faults[0].Field, input.Clip(r.faults[0].Want, maxExcerpt*2))
		return nil, node.NewError(node.CodeBadConfig, cause, detail+doc.excerpt(r.last.offset, 0, ""), "")
	case len(r.faults) > 1:
		return nil, node.NewError(node.CodeBadConfig, cause, file+": "+cause.Error(), "")
	}
	if err := toml.Unmarshal(text, new(map[string]any)); err != nil { // last, because it is slow for many unknown keys
		return nil, doc.syntaxError(err)
	}
	return all, nil
}

// settingsReader turns TOML nodes into the values of settings, and collects the mistakes.
type settingsReader struct {
	unknown []unknownKey
	faults  []node.Fault
	last    *tomlNode // of the last fault
}

func (r *settingsReader) fault(key string, l *tomlNode, want string) {
	r.faults, r.last = append(r.faults, node.Fault{Field: key, Value: l.String(), Want: want}), l
}

// table reads the fields of the struct type t. Keys may be in any case.
func (r *settingsReader) table(table *tomlNode, t reflect.Type, prefix string) map[string]any {
	if table.kind != unstable.Table {
		r.fault(strings.TrimSuffix(prefix, "."), table,
			"is a section: write [NAME] or [[NAME]] as 'p2pnode init' does, with its keys on the following lines")
		return nil
	}
	all, unread := map[string]any{}, slices.Clone(table.values)
	for f := range t.Fields() {
		name := f.Tag.Get(TOMLTag)
		unread = slices.DeleteFunc(unread, func(l *tomlNode) bool {
			if name == "-" || !strings.EqualFold(l.name, name) {
				return false
			}
			if _, twice := all[name]; twice {
				r.fault(prefix+name, l, "appears twice, in different case")
			}
			all[name] = r.value(l, Setting{prefix + name, f.Type, f.Tag})
			return true
		})
	}
	for _, l := range unread {
		r.unknown = append(r.unknown, unknownKey{prefix, l})
	}
	return all
}

func (r *settingsReader) value(l *tomlNode, s Setting) any {
	switch {
	case s.Type.Kind() == reflect.Struct:
		return r.table(l, s.Type, s.Key+".")
	case isTableList(s.Type):
		items := l.values
		if l.kind != unstable.Array { // [handler] for [[handler]]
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
	case l.kind == unstable.Table && len(l.values) > maxTableKeys:
		return nil, fmt.Errorf("has more than %d keys", maxTableKeys)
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
