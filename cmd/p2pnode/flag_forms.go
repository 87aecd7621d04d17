package main

// This file makes every command accept the forms that people type. It works on the finished tree of commands, so that a new flag or
// command needs no code of its own.

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node/input"
)

// commandAliases holds other names for the subcommands of any command.
var commandAliases = map[string][]string{
	"set": {"put"}, "del": {"rm", "delete"}, "rm": {"del", "delete"}, "remove": {"rm", "del"}, "ls": {"list"}, "show": {"get"},
}

// choiceFlags are the string flags that take one of a few words.
var choiceFlags = []string{"algo", "format", "order", "profile", "sort", "status", "stop", "wait"}

// respellers holds, for each of pflag's types, a function that rewrites a value into the form that pflag parses.
var respellers = map[string]func(string) (string, error){
	"bool": respell(input.Bool), "duration": respell(input.Duration), "float64": respell(input.Float),
	"int": respell(input.Int[int]), "int32": respell(input.Int[int32]), "int64": respell(input.Int[int64]),
	"uint": respell(input.Int[uint]), "uint16": respell(input.Int[uint]), "uint32": respell(input.Int[uint32]), "uint64": respell(input.Int[uint64]),
}

// leadingZero matches the numbers that pflag would read as octal.
var leadingZero = regexp.MustCompile(`^[+-]?0[0-9_]+$`)

func respell[T any](parse func(string) (T, error)) func(string) (string, error) {
	return func(text string) (string, error) {
		value, err := parse(text)
		return fmt.Sprint(value), err
	}
}

// acceptTypedForms adds the aliases and the value parsers to c and every command below it.
func acceptTypedForms(c *cobra.Command) {
	c.Flags().VisitAll(acceptFlagForms)
	c.PersistentFlags().VisitAll(acceptFlagForms)
	for _, sub := range c.Commands() {
		for _, alias := range commandAliases[sub.Name()] {
			if !slices.ContainsFunc(c.Commands(), func(o *cobra.Command) bool { return o.Name() == alias || o.HasAlias(alias) }) {
				sub.Aliases = append(sub.Aliases, alias)
			}
		}
		acceptTypedForms(sub)
	}
}

func acceptFlagForms(f *pflag.Flag) {
	v := f.Value
	if _, done := v.(typedFlag); done { // a persistent flag is seen again in subcommands
		return
	}
	switch respell := respellers[v.Type()]; {
	case respell != nil:
		f.Value = typedFlag{v, func(text string) error {
			if !leadingZero.MatchString(text) && v.Set(text) == nil { // what pflag accepts keeps its meaning
				return nil
			}
			text, err := respell(text)
			if err != nil {
				return err
			}
			return v.Set(text)
		}}
		if f.DefValue == "0s" {
			f.DefValue = "" // the help omits a zero default only for pflag's own types
		}
	case v.Type() == "string" && slices.Contains(choiceFlags, f.Name):
		f.Value = typedFlag{v, func(text string) error {
			if n, err := input.Int[uint64](text); err == nil { // --wait takes a number or a word
				text = fmt.Sprint(n)
			}
			return v.Set(input.Word(text))
		}}
	case v.Type() == "stringSlice":
		f.Value = typedFlag{v, func(text string) error { return v.Set(strings.Join(input.List(text), ",")) }}
		if f.DefValue == "[]" {
			f.DefValue = ""
		}
	}
}

// typedFlag is a flag's value with another Set method.
type typedFlag struct {
	pflag.Value
	set func(string) error
}

func (f typedFlag) Set(text string) error { return f.set(text) }

// addTagFlag adds the repeatable filter --tag NAME[=VALUE] to c. Parsing the command line fills the returned map, and appends the names
// that may have any value to anyValue.
func addTagFlag(c *cobra.Command, anyValue *[]string, usage string) map[string]string {
	f := config.TagFlag{}
	c.Flags().Var(typedFlag{f, func(text string) error {
		if name := strings.TrimSpace(text); name != "" && !strings.Contains(name, "=") {
			*anyValue = append(*anyValue, name)
			return nil
		}
		return f.Set(text)
	}}, "tag", usage+" (repeatable: all must match)")
	return f
}
