package main

// This file holds what is special about the tables [[handler]]: there can be many, and only the file can set them.

import (
	"fmt"
	"os"
	"reflect"
	"strconv"
	"strings"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/handler"
)

const handlerKey = "handler"

// isTableList reports whether a setting of type t is an array of tables.
func isTableList(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Struct
}

// handlerSettings returns the keys of one handler, with the given prefix.
func handlerSettings(prefix string) []setting {
	return settingsOf(prefix, reflect.TypeFor[handler.Config]())
}

// fileSettings returns all keys that config.toml can hold.
func fileSettings() []setting { return append(settings(), handlerSettings(handlerKey+".")...) }

// badHandlerTimeouts returns a fault for each timeout in the mirror of a configuration that is not a duration.
func badHandlerTimeouts(read reflect.Value) (faults []node.Fault) {
	for i, h := range valueOf(read, handlerKey).Seq2() {
		if text := valueOf(h, "timeout").Interface().(*string); text != nil {
			if _, err := parseDuration(*text); err != nil {
				faults = append(faults, node.Fault{Field: fmt.Sprintf("handler[%d].timeout", i.Int()+1), Value: strconv.Quote(*text), Want: err.Error()})
			}
		}
	}
	return faults
}

// shownHandlers returns the keys that the handlers set, for config show.
func shownHandlers(handlers []handler.Config, file string) (all []shownSetting) {
	for i, h := range handlers {
		for _, s := range handlerSettings("") {
			if v := valueOf(reflect.ValueOf(h), s.key); !v.IsZero() {
				all = append(all, shownSetting{fmt.Sprintf("handler[%d].%s", i+1, s.key), tomlValue(v), file})
			}
		}
	}
	return all
}

// freshHandlers is the end of a fresh config.toml.
func freshHandlers() string {
	return "\n## Handlers run programs; see 'p2pnode handlers --help'. An example:\n## " + strings.ReplaceAll(handlerExample, "\n", "\n## ") + "\n"
}

// handlerVariables returns the environment variables that a node has set, if this process was started by a handler.
func handlerVariables() []string {
	if os.Getenv("P2PNODE_EVENT") == "" {
		return nil
	}
	return []string{"P2PNODE_NAME", "P2PNODE_ID", "P2PNODE_FROM", "P2PNODE_CHANGE"}
}
