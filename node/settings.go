// This file derives defaults and range checks from the tags of Config.

package node

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// DefaultConfig returns the default configuration of a profile. An unknown profile gets the defaults of lan, and Validate
// reports it.
func DefaultConfig(profile string) Config {
	var c Config
	for _, s := range settingsOf("", reflect.ValueOf(&c).Elem()) {
		text := s.tag.Get("default")
		if profile == ProfileLocal || profile == ProfileWAN {
			text = cmp.Or(s.tag.Get(profile), text)
		}
		s.value.Set(parseTag(s.value.Type(), text))
	}
	c.Profile = profile
	return c
}

// setting is one field of a Config.
type setting struct {
	key   string // as in config.toml: section.key
	field string // as in Go: Section.Field
	tag   reflect.StructTag
	value reflect.Value
}

// settingsOf returns the settings of a Config or of a section, in field order.
func settingsOf(prefix string, section reflect.Value) (all []setting) {
	for f, value := range section.Fields() {
		if key := prefix + f.Tag.Get("toml"); value.Kind() == reflect.Struct {
			for _, s := range settingsOf(key+".", value) {
				s.field = f.Name + "." + s.field
				all = append(all, s)
			}
		} else if f.IsExported() && f.Tag.Get("toml") != "-" {
			all = append(all, setting{key, f.Name, f.Tag, value})
		}
	}
	return all
}

// parseTag returns the value of type t that a tag spells. Lists and tables are never nil. It panics if the tag is malformed.
func parseTag(t reflect.Type, text string) reflect.Value {
	v := reflect.New(t)
	var err error
	switch {
	case t.Kind() == reflect.Map:
		return reflect.MakeMap(t)
	case t.Kind() == reflect.Slice && text == "":
		return reflect.MakeSlice(t, 0, 0)
	case t.Kind() == reflect.Slice:
		return reflect.ValueOf(strings.Split(text, ","))
	case t.Kind() == reflect.String:
		return reflect.ValueOf(text).Convert(t)
	case text == "":
	case t == reflect.TypeFor[time.Duration]():
		*v.Interface().(*time.Duration), err = time.ParseDuration(text)
	default:
		err = json.Unmarshal([]byte(text), v.Interface())
	}
	if err != nil {
		panic(fmt.Sprintf("node: %q in a tag of Config: %v", text, err))
	}
	return v.Elem()
}

// declared checks a setting against its tags.
func (v *validator) declared(s setting) {
	if s.tag.Get("zero") != "" && s.value.IsZero() {
		return
	}
	if choices := strings.Split(s.tag.Get("choices"), ","); len(choices) > 1 {
		last := len(choices) - 1
		v.require(slices.Contains(choices, s.value.String()), s.key, strconv.Quote(s.value.String()),
			"must be "+strings.Join(choices[:last], ", ")+" or "+choices[last])
	}
	if from, to, ok := strings.Cut(s.tag.Get("range"), " to "); ok {
		n, shown, want := s.value, "%v", strings.TrimSpace("must be from %v to %v "+s.tag.Get("unit"))
		if n.Kind() == reflect.Slice {
			n, shown, want = reflect.ValueOf(n.Len()), "%v values", "must have %v to %v values"
		}
		low, high := parseTag(n.Type(), from), parseTag(n.Type(), to)
		v.require(atMost(low, n) && atMost(n, high), s.key, fmt.Sprintf(shown, n), fmt.Sprintf(want, low, high))
	}
	if s.tag.Get("unit") == "peer" {
		v.peers(s.key, s.value.Interface().([]string))
	}
}

// atMost reports whether a <= b. It is false for NaN.
func atMost(a, b reflect.Value) bool {
	return a.CanInt() && a.Int() <= b.Int() || a.CanFloat() && a.Float() <= b.Float()
}
