package main

// This file gives every JSON object that a command prints the field "schema", which names its format.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

// recordCommand makes c and every command below it set a.command when it runs.
func (a *app) recordCommand(c *cobra.Command) {
	if run := c.RunE; run != nil {
		c.RunE = func(c *cobra.Command, args []string) error {
			a.command = strings.Join(strings.Fields(c.CommandPath())[1:], "-")
			return run(c, args)
		}
	}
	for _, sub := range c.Commands() {
		a.recordCommand(sub)
	}
}

var wordBoundary = regexp.MustCompile(`([a-z])([A-Z])`)

// schemaOf names the format of v. An object of the API is named after its type, as in the OpenAPI document, so that it has one name in
// all commands. Any other is named after the command.
func (a *app) schemaOf(v any) string {
	name := a.command
	if t := reflect.Indirect(reflect.ValueOf(v)).Type(); t.PkgPath() == reflect.TypeFor[api.Value]().PkgPath() {
		name = strings.ToLower(wordBoundary.ReplaceAllString(t.Name(), "$1-$2"))
	}
	return "p2pnode." + name + "/v1"
}

// withSchema adds the field to line, the encoding of v, unless it has one. It comes last, because scripts match the start of a line.
func (a *app) withSchema(line []byte, v any) []byte {
	fields, isObject := bytes.CutSuffix(line, []byte("}\n"))
	var own struct{ Schema string }
	if !isObject || bytes.HasPrefix(line, []byte(`{"schema":`)) ||
		bytes.Contains(line, []byte(`"schema":`)) && json.Unmarshal(line, &own) == nil && own.Schema != "" {
		return line
	}
	if len(fields) > len("{") {
		fields = append(fields, ',')
	}
	return fmt.Appendf(fields, "\"schema\":%q}\n", a.schemaOf(v))
}
