package main

import (
	"go/ast"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/handler"
)

// This file generates docs/reference/configuration.md from node.Config, its doc comments and the flags of run.

// configurationIntro uses ' for backticks.
const configurationIntro = `# Configuration

A node needs no configuration file. 'p2pnode init' writes a 'config.toml' that lists every key, and 'p2pnode config show --origin'
prints the effective value of each key and its source. Settings are read when the node starts; 'p2pnode reload' applies those
that are marked as reloadable.

## Order of precedence

1. A flag of 'p2pnode run'.
2. An environment variable. An empty variable is ignored.
3. 'config.toml'.
4. The default of the profile.

A list or table from a higher level replaces the one below it. An unknown key in the file is an error; an unknown 'P2PNODE_' variable
causes a warning. '--verbose' sets 'log.level' to 'debug' unless '--log-level' is given.

## Values

Each type has the same forms in the flags of every command, in environment variables and in 'config.toml'. In the file, put quotes
around any form that TOML itself does not have, as in 'forget_after = "7d"'.

| Type | Forms | Notes |
|---|---|---|
| number | '1000', '1_000', '1e9', '0xffff', '2^32', '2^32-1', '10k', '4Gi' | 'k', 'M', 'G' and 'T' are powers of 1000; 'Ki' to 'Ti' of 1024. '1,000' is ambiguous and refused, as is '1.000' for a whole number. A leading '0' does not mean octal. |
| size | '64MiB', '1.5GB', '512k' | Rounded to the unit of the setting, which is also the unit of a plain number. |
| duration | '500ms', '1h30m', '7d', '2w', '90 minutes' | The unit is required. A day is 24 hours. The API accepts the same forms. |
| boolean | 'true', 'yes', 'on', '1'; 'false', 'no', 'off', '0' | Any case. A flag needs '=', as in '--coordinates=no'. |
| choice | 'debug', 'DEBUG', 'Warning' | Levels, profiles, formats, statuses and sort orders, in any case. |
| list | 'a,b', 'a b', one item per line, '["a", "b"]', a repeated flag | '--bootstrap "$(p2pnode id --addrs)"' works. The 'command' of a handler or program is never split. |
| tags | 'a=1,b=2', 'a=1 b=2', '{ port = 8080, canary = true }' | Values stay as written: '1.10' is not '1.1'. In '--tag', a comma is part of the value. |

The subcommands 'set', 'del' and 'ls' are also named 'put', 'rm' or 'delete', and 'list'. 'p2pnode --version' is 'p2pnode version'.

## File formats

Text files can be UTF-8, or UTF-16 with a byte order mark as Windows writes it, with any line ends. Save other text as UTF-8.
Exports and backups can also be gzipped. Values and payloads that you store or send are never converted.

| File | Also accepted |
|---|---|
| export, backup, proof | JSON keys in any order, and objects indented as 'jq' prints them |
| block header | '0x', quotes, white space between digits, or the JSON-RPC reply of bitcoind to 'getblockheader HASH false' |

## Limits of inputs

The size of a text file is that in UTF-8, with one byte for each line end.

| Input | Limit |
|---|---|
| 'config.toml' | 8 MiB, and 512 keys in a table |
| 'identity.key' | 4 KiB |
| invite file, cookie file of bitcoind | 64 KiB |
| link file | 256 KiB |
| PEM file, file of a client token | 1 MiB |
| file of 'api.token_file' | 16 MiB |
| block header file | 8 KiB |
| list of a job | 8 MiB, in 100,000 items of 16 KiB |
| payload of a job, an event, a log record or a query | 16 KiB |
| key, and its value | 256 bytes, and 64 KiB |
| file of 'state apply' | 32 MiB, and 100,000 keys with those that '--prune' deletes |
| keys that 'state del --prefix' deletes in one write | 100,000 |
| proof | 256 KiB |
| line of an export or a backup | 4 MiB, or 128 MiB with the updates of an owner |
| other data in an export | 1,000 lines or 32 MiB in a row |
| keys that are imported or restored | 'state.max_memory'; the file itself may be larger |
| log in a backup | 640 MiB |
| nesting of JSON and TOML files | 10,000 levels |
| HTTP body of a transaction | 80 MiB, and 100,000 keys |
| HTTP body of a job | 48 MiB and 128 KiB |
| HTTP body of a service, or in the Consul API | 64 KiB |
| HTTP body of a gauge | 1 KiB |
| HTTP body of a lock | 128 bytes |
| all HTTP bodies of more than 128 KiB at a time, and so each of them | a third of 'state.max_memory', from 4 to 80 MiB; further ones wait for up to 3 minutes, as they do during an import or a restore |
| pause within an HTTP body | 30 s |
| other JSON bodies | 1 MiB, nested only as in the OpenAPI document |

## Files

| File | Default | With '--home DIR' |
|---|---|---|
| configuration | '$XDG_CONFIG_HOME/p2pnode/config.toml', or '~/.config/p2pnode/config.toml' | 'DIR/config.toml' |
| data directory | '$XDG_DATA_HOME/p2pnode', or '~/.local/share/p2pnode' | 'DIR' |
| API socket | '$XDG_RUNTIME_DIR/p2pnode/api.sock', or 'api.sock' in the data directory | 'DIR/api.sock' |

[The data directory](../internals/storage.md#files) lists the files that a node keeps. These environment variables have no key in 'config.toml':

| Variable | Flag | Meaning |
|---|---|---|
| '` + config.EnvHome + `' | '--home' | directory for all files of the node |
| '` + config.EnvConfig + `' | '--config' | configuration file |
| '` + config.EnvAPI + `' | '--api' | API address that client commands connect to; ignored with '--home' or '--node' |
| '` + config.EnvTokenFile + `' | | file with the [API token](../tokens.md) that client commands send |
| 'P2PNODE_TESTNET_DIR' | | directory for the files of testnets |

## Profiles

A profile is a set of defaults: 'lan' (the default) for a local network, 'wan' for the Internet, and 'local' for tests on loopback.
These defaults differ between the profiles:`

func configurationPage(t *testing.T, p *page) {
	p.block(strings.ReplaceAll(configurationIntro, "'", "`"))
	profiles := [][]string{{"Key", node.ProfileLAN, node.ProfileWAN, node.ProfileLocal}}
	defaults := map[string]string{}
	for _, s := range config.Settings() {
		var values []string
		for _, profile := range profiles[0][1:] {
			values = append(values, backticks(config.TOMLValue(config.ValueOf(reflect.ValueOf(node.DefaultConfig(profile)), s.Key))))
		}
		defaults[s.Key] = values[0]
		if s.Key != "profile" && len(slices.Compact(slices.Clone(values))) > 1 {
			defaults[s.Key] += " ([depends on the profile](#profiles))"
			profiles = append(profiles, append([]string{backticks(s.Key)}, values...))
		}
	}
	p.table(profiles)

	docs := settingDocs(t)
	p.block("## Keys")
	p.block("The key `a.b` is written as `b` in the section `[a]` of `config.toml`.")
	for _, s := range config.Settings() {
		require.NotEmpty(t, docs[s.Key], "the field of node.Config for %s has no doc comment", s.Key)
		p.block("### " + s.Key)
		p.block("Default: " + defaults[s.Key] + settingFacts(s))
		p.block(docs[s.Key])
	}
	p.block("## Tables")
	p.block("These tables may be repeated in `config.toml`. No flag or environment variable sets them, and `p2pnode reload` applies them.")
	p.block("### work.program")
	p.block("Each table `[[work.program]]` allows [jobs](../programs.md) to run one program. A node can have 64.")
	p.table(tableKeys(t, "node", reflect.TypeFor[node.ProgramConfig]()))
	p.block("### service")
	p.block("Each table `[[service]]` offers one instance of a [service](../services.md).")
	p.table(tableKeys(t, "gossipstate/service", reflect.TypeFor[service.Definition]()))
	p.block("### handler")
	p.block("Each table `[[handler]]` is a [handler](../handlers.md), which runs a program on events, queries or changes. A node can have 32.")
	p.table(tableKeys(t, "node/handler", reflect.TypeFor[handler.Config]()))
}

// tableKeys returns a row for each field of typ, which is declared in dir, with its key and its doc comment.
func tableKeys(t *testing.T, dir string, typ reflect.Type) [][]string {
	comments := fieldComments(t, dir)
	rows := [][]string{{"Key", "Meaning"}}
	for f := range typ.Fields() {
		if f.Tag.Get(config.TOMLTag) == "-" {
			continue
		}
		comment := comments[typ.Name()+"."+f.Name]
		require.NotEmpty(t, comment, "%s.%s has no doc comment", typ, f.Name)
		text := goName.ReplaceAllStringFunc(comment, func(name string) string {
			if other, ok := typ.FieldByName(name); ok {
				return backticks(other.Tag.Get(config.TOMLTag))
			}
			return name
		})
		text = strings.ReplaceAll(strings.Join(strings.Fields(text), " "), "*", `\*`)
		rows = append(rows, []string{backticks(f.Tag.Get(config.TOMLTag)), text})
	}
	return rows
}

// settingFacts returns what the tags of a setting declare besides its default.
func settingFacts(s config.Setting) (facts string) {
	if s.Allowed() != "" {
		facts += " · Allowed: " + s.Allowed()
	}
	if s.Tag.Get("zero") != "" {
		facts += ", or " + backticks(config.TOMLValue(reflect.Zero(s.Type))) + " for " + s.Tag.Get("default")
	}
	facts += " · Environment: " + backticks(s.Env())
	if flag := s.Tag.Get("flag"); flag != "" {
		facts += " · Flag: " + backticks("--"+flag)
	}
	if s.Reloadable() {
		facts += " · Reloadable"
	}
	return facts
}

// goName matches Field, Type.Field and the same in the brackets of a doc link.
var goName = regexp.MustCompile(`\[[A-Z]\w*(\.[A-Z]\w*)?\]|\b[A-Z]\w*(\.[A-Z]\w*)?`)

// settingDocs returns the doc comment of each setting by key, with the names of Go fields replaced by their keys.
func settingDocs(t *testing.T) map[string]string {
	comments := fieldComments(t, "node")
	keys := map[string]string{}   // by Go name: Type, Field, Type.Field or Section.Field
	fields := map[string]string{} // Type.Field by key
	var walk func(typ reflect.Type, section, prefix string)
	walk = func(typ reflect.Type, section, prefix string) {
		for f := range typ.Fields() {
			switch key := prefix + f.Tag.Get(config.TOMLTag); {
			case key == prefix+"-":
			case f.Type.Kind() == reflect.Struct:
				keys[f.Type.Name()] = "[" + key + "]"
				walk(f.Type, f.Name, key+".")
			default:
				fields[key] = typ.Name() + "." + f.Name
				keys[fields[key]], keys[section+"."+f.Name] = key, key
				if strings.Contains(key, "_") {
					keys[f.Name] = key // a name of several words cannot be mistaken for an ordinary word
				}
			}
		}
	}
	walk(reflect.TypeFor[node.Config](), "", "")

	docs := map[string]string{}
	for key, field := range fields {
		typ, _, _ := strings.Cut(field, ".")
		first := true
		docs[key] = goName.ReplaceAllStringFunc(comments[field], func(match string) string {
			name, leading := strings.Trim(match, "[]"), first
			first = false
			if other, ok := keys[name]; ok {
				return backticks(firstOf(keys[typ+"."+name], other)) // two sections may have a field of this name
			}
			// A one-word name such as UPnP may be an ordinary word, except at the start of the comment.
			if other, ok := keys[typ+"."+name]; ok && leading {
				return backticks(other)
			}
			return match
		})
	}
	return docs
}

// fieldComments returns the doc comments of the struct fields of the package in dir by Type.Field. A field without a comment shares
// that of the field before it if that comment names it.
func fieldComments(t *testing.T, dir string) map[string]string {
	comments := map[string]string{}
	for _, file := range sourcesBelow(t, dir) {
		ast.Inspect(file, func(n ast.Node) bool {
			spec, ok := n.(*ast.TypeSpec)
			if !ok {
				return file.Name.Name == path.Base(dir)
			}
			if s, ok := spec.Type.(*ast.StructType); ok {
				var last string
				for _, f := range s.Fields.List {
					for _, name := range f.Names {
						if f.Doc != nil || !strings.Contains(last, name.Name) {
							last = f.Doc.Text()
						}
						comments[spec.Name.Name+"."+name.Name] = last
					}
				}
			}
			return false
		})
	}
	return comments
}
