package config

// This file holds what is special about arrays of tables, such as [[handler]]: there can be many, and only the file can set them.

import (
	"fmt"
	"os"
	"reflect"
	"strings"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/program"
)

// TableLists are the keys of the arrays of tables.
var TableLists = []string{"work.program", "handler", "service"}

// isTableList reports whether a setting of type t is an array of tables.
func isTableList(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Struct
}

// TableSettings returns the keys of one table of the array with the given key, with a prefix.
func TableSettings(key, prefix string) []Setting {
	return settingsOf(prefix, ValueOf(reflect.ValueOf(node.Config{}), key).Type().Elem())
}

// fileSettings returns all keys that config.toml can hold.
func fileSettings() []Setting {
	all := Settings()
	for _, key := range TableLists {
		all = append(all, TableSettings(key, key+".")...)
	}
	return all
}

// shownTables returns the keys that the tables set, for config show.
func shownTables(cfg node.Config, file string) (all []api.Setting) {
	for _, key := range TableLists {
		for i, table := range ValueOf(reflect.ValueOf(cfg), key).Seq2() {
			for _, s := range TableSettings(key, "") {
				if v := ValueOf(table, s.Key); !v.IsZero() {
					name := fmt.Sprintf("%s[%d].%s", key, i.Int()+1, s.Key)
					all = append(all, api.Setting{Key: name, Value: s.Shown(v), Origin: file})
				}
			}
		}
	}
	return all
}

// freshPrograms is the part of a fresh config.toml that explains [[work.program]].
func freshPrograms() string {
	return "\n## Jobs can run only the programs listed here; see 'p2pnode work submit --help'. An example:\n## " +
		strings.ReplaceAll(ProgramExample, "\n", "\n## ") + "\n"
}

const serviceExample = `[[service]]
name = "web"
port = 8080
check_http = "http://127.0.0.1:8080/health"`

// freshServices is the part of a fresh config.toml that explains [[service]].
func freshServices() string {
	return "\n## Services that this node offers; see 'p2pnode service register --help'. An example:\n## " +
		strings.ReplaceAll(serviceExample, "\n", "\n## ") + "\n"
}

// freshHandlers is the end of a fresh config.toml.
func freshHandlers() string {
	return "\n## Handlers run programs; see 'p2pnode handlers --help'. An example:\n## " + strings.ReplaceAll(HandlerExample, "\n", "\n## ") + "\n"
}

// handlerVariables returns the environment variables that were set for this process, if a handler or a watch started it.
func handlerVariables() []string {
	if os.Getenv("P2PNODE_EVENT") == "" {
		return nil
	}
	return append(program.Variables(), "P2PNODE_CHANGES")
}

// HandlerExample is shown in the help and in a fresh config.toml.
const HandlerExample = `[[handler]]
on = "query:uptime"   # or broadcast:NAME, member:STATUS, state:PREFIX
command = ["uptime"]  # the program and its arguments; the payload is its standard input
from = ["*"]          # peer IDs that may trigger it besides this node; "*": anybody`

// ProgramExample is shown in the help and in a fresh config.toml.
const ProgramExample = `[[work.program]]
name = "render"                     # what jobs call it
command = ["python3", "render.py"]  # runs in the data directory, once for each cell
timeout = "10m"                     # for one run`
