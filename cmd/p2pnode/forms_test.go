package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
	"github.com/p2pnode/p2pnode/node"
)

// windowsText returns text as PowerShell 5 saves it.
func windowsText(t *testing.T, text string) string {
	saved, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(text, "\n", "\r\n"))
	require.NoError(t, err)
	return saved
}

func TestSettingsHaveTheSameFormsEverywhere(t *testing.T) {
	const clean = `profile = "local"
[node]
name = "7"
tags = { port = "8080", release = "1.10", canary = "true" }
[network]
topics = ["a", "b", "c"]
max_peers = 1000
coordinates = true
[membership]
forget_after = "168h"
beat_budget = 1024
[state]
max_memory = 4096
[log]
level = "warn"
`
	const typed = `Profile = "Local"
[node]
name = 7
tags = { port = 8080, release = 1.10, canary = true }
[Network]
topics = "a, b c"
max_peers = 1e3
coordinates = "yes"
[membership]
forget_after = "7d"
beat_budget = "1KiB/s"
[state]
max_memory = "4GiB"
[log]
level = "WARNING"
`
	read := func(file string, env map[string]string, args ...string) node.Config {
		cfg, _, err := load(t, file, env, args...)
		require.NoError(t, err, "%q", file)
		cfg.DataDir, cfg.API.Listen = "", ""
		return cfg
	}
	want := read(clean, nil)
	require.Equal(t, 168*time.Hour, want.Membership.ForgetAfter)
	for _, file := range []string{typed, "\ufeff" + clean, windowsText(t, typed)} {
		require.Equal(t, want, read(file, nil))
	}
	require.Equal(t, want, read("", map[string]string{
		"P2PNODE_PROFILE": "LOCAL", "P2PNODE_NODE_NAME": "7\r", "P2PNODE_NODE_TAGS": "port=8080, release=1.10 canary=true\n",
		"P2PNODE_NETWORK_TOPICS": "a\nb,c\n", "P2PNODE_NETWORK_MAX_PEERS": "1_000", "P2PNODE_NETWORK_COORDINATES": "On",
		"P2PNODE_MEMBERSHIP_FORGET_AFTER": "1w", "P2PNODE_MEMBERSHIP_BEAT_BUDGET": "2^10", "P2PNODE_STATE_MAX_MEMORY": "4Gi", "P2PNODE_LOG_LEVEL": "Warn",
	}))
	require.Equal(t, want, read(clean, nil, "--profile", "Local", "--topic", "a\nb", "--topic", "c,", "--log-level", "Warning",
		"--tag", "port=8080 release=1.10", "--tag", "canary=true"))
}

func TestAmbiguousSettingsAreExplained(t *testing.T) {
	for file, want := range map[string]string{
		"[network]\nmax_peers = \"1,000\"":                     "config.toml:2: network.max_peers has a comma",
		"[network]\nauthorities = \"\"":                        "must be a node's peer id",
		"[network]\ntopics = [[\"a\"]]":                        "network.topics must be a list of strings",
		"[node]\ntags = \"a=two words\"":                       "without spaces",
		"[node]\nname = [\"a\"]":                               "node.name must be a string",
		"[node]\nname = \"a\"\nName = \"b\"":                   "node.name appears twice",
		"# gr\xf6\xdfe":                                        "config.toml:1: the line is not UTF-8",
		"log = \"debug\"":                                      "log is a section",
		"[membership]\nforget_after = 7d # a week":             `forget_after = "7d"`,
		"profile =\u00a0\"local\"":                             "no-break space",
		"profile = “local”":                                    "typographic quotes",
		"[[handler]]\non = \"query:a\"\ncommand = \"echo hi\"": "no shell splits it",
	} {
		_, _, err := load(t, file, nil)
		require.Error(t, err, file)
		e := explain(err, &app{})
		require.Equal(t, node.CodeBadConfig, e.Code, file)
		require.Contains(t, e.Detail+e.Hint, want)
	}
}

func TestTheArgumentsOfACommandAreNotSplit(t *testing.T) {
	cfg, _, err := load(t, "[[handler]]\non = 'query:a'\ncommand = ['echo', 'a, b', '', 1]\n[[handler]]\non = 'query:b'\ncommand = 'uptime'", nil)
	require.NoError(t, err)
	require.Equal(t, []string{"echo", "a, b", "", "1"}, cfg.Handlers[0].Command)
	require.Equal(t, []string{"uptime"}, cfg.Handlers[1].Command)
}

func FuzzReadTOML(f *testing.F) {
	for _, text := range []string{config.FreshFile("lan"), "node.tags = {a.b = 1}", "handler = [{on = 1}]\n[log]", "[[handler]]\n[handler.on]", "[[log]]", "a = \n"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if _, err := config.ReadTOML("config.toml", text); err != nil {
			require.Equal(t, node.ExitUsage, node.ExitCode(err))
		}
	})
}

func TestFlagsAcceptTypedForms(t *testing.T) {
	for _, c := range []struct{ flag, text, want string }{
		{"int", "2^10", "1024"}, {"int", "010", "10"}, {"uint64", "4Gi", "4294967296"}, {"bool", "Yes", "true"}, {"bool", "OFF", "false"},
		{"duration", "1d", "24h0m0s"}, {"status", "Alive", "alive"}, {"wait", "1e1", "10"}, {"name", "Alive", "Alive"}, {"list", "a b", "[a,b]"},
	} {
		cmd := &cobra.Command{}
		f := cmd.Flags()
		f.Int("int", 0, "")
		f.Uint64("uint64", 0, "")
		f.Bool("bool", false, "")
		f.Duration("duration", 0, "")
		f.StringSlice("list", nil, "")
		for _, name := range []string{"status", "wait", "name"} {
			f.String(name, "", "")
		}
		help := strings.ReplaceAll(f.FlagUsages(), "[=true|false]", "")
		acceptTypedForms(cmd)
		require.Equal(t, strings.Fields(help), strings.Fields(f.FlagUsages()))
		require.NoError(t, f.Set(c.flag, c.text))
		require.Equal(t, c.want, f.Lookup(c.flag).Value.String())
		require.ErrorContains(t, f.Set("uint64", "-1"), "must not be negative")
	}
}

func TestABlockHeaderIsReadInEveryForm(t *testing.T) {
	header := strings.Repeat("0a1b", 40)
	read := func(text string) (string, error) {
		return (&app{in: strings.NewReader(text)}).readPayload(t.Context(), "-")
	}
	for _, text := range []string{
		header, "0x" + header, "\n '0X" + header + "'\n", `"` + header + `"`, "\ufeff" + header + "\r\n", windowsText(t, header+"\n"),
		`{"id": 1, "error": null, "result": "` + header + `"}`, windowsText(t, "{\n\"jsonrpc\": \"2.0\",\n\"result\": \""+header+"\"\n}\n"),
	} {
		got, err := read(text)
		require.NoError(t, err, text)
		require.Equal(t, header, got)
	}
	for text, want := range map[string]string{
		`{"result": null, "error": {"code": -5, "message": "Block not found"}}`: "an error from bitcoind: Block not found",
		`{"result": {"height": 1}}`: "without a header in hex", `{"result": `: "not a JSON-RPC reply",
	} {
		_, err := read(text)
		require.ErrorContains(t, err, want)
	}
}

func TestClientTokenFileMustHoldOneLine(t *testing.T) {
	read := func(text string) (string, error) {
		path := filepath.Join(t.TempDir(), "token")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		return readToken(path)
	}
	for _, text := range []string{"secret", "\ufeffsecret\r\n\r\n", windowsText(t, "secret\n")} {
		token, err := read(text)
		require.NoError(t, err)
		require.Equal(t, "secret", token)
	}
	for text, want := range map[string]string{"secret\n\nsecret\n": "has 2 lines", "secret\x01": "control character"} {
		_, err := read(text)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestOnlyControlAndBidiCharactersAreEscaped(t *testing.T) {
	const ordinary = "5\u00a0km نامه\u200cها 👩\u200d💻 \\"
	require.Equal(t, ordinary, plain(ordinary))
	require.Equal(t, ordinary+"\r\n\ta\n", display.PlainLines(ordinary+"\r\n\ta\n"))
	require.Equal(t, `a\rb\x1b[2J\u009b\u202e\xe9`, display.PlainLines("a\rb\x1b[2J\u009b\u202e\xe9"))
	require.False(t, isBinary("caf\xe9\r\n"))
	require.False(t, isBinary("\x1b[1mbold"))
	require.True(t, isBinary("\x89PNG\r\n\x1a\n"))
	require.True(t, isBinary("a\x00"))

	text, err := json.Marshal("é\u202e\u009b")
	require.NoError(t, err)
	require.Equal(t, `"é\u202e\u009b"`, string(escapeJSON(text)))
}

// notifyingReader calls a function before each read.
type notifyingReader struct {
	io.Reader
	notify func()
}

func (r notifyingReader) Read(p []byte) (int, error) {
	r.notify()
	return r.Reader.Read(p)
}

func TestASignalEndsACommandThatWaitsForInput(t *testing.T) {
	for _, line := range []string{"state verify -", "state set k -", "query ping -", "work submit --range 0:1 --payload -"} {
		ctx, cancel := context.WithCancel(t.Context())
		silent, w := io.Pipe()
		root := (&app{in: notifyingReader{silent, cancel}, out: new(bytes.Buffer), err: new(bytes.Buffer)}).rootCommand()
		root.SetArgs(append(strings.Fields(line), "--home", t.TempDir()))
		require.ErrorIs(t, root.ExecuteContext(ctx), context.Canceled, line)
		require.NoError(t, w.Close())
		cancel()
	}
}

func TestErrorsOfALargeConfigurationAreShort(t *testing.T) {
	numbered := func(format string, n int) string {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, format, i)
		}
		return b.String()
	}
	long := strings.Repeat("x", 1<<20)
	for want, file := range map[string]string{
		`"service.tag" (8000 times)`:      numbered("[[service]]\nname = 's%d'\ntag = ['a']\n", 8000),
		"8000 settings are invalid":       numbered("[[service]]\nname = 's%d'\nport = 'http'\n", 8000),
		"another id (7999 times)":         numbered("[[service]]\nname = 'web'\nport = 1%04d\n", 8000),
		`"KEY9" and 99990 more`:           numbered("KEY%d = 1\n", 100_000),
		"node.tags has more than 512":     "[node.tags]\n" + numbered("tag%d = 1\n", 100_000),
		"xx', oops, 'xx":                  "[network]\ntopics = ['" + long + "', oops, '" + long + "']",
		"maximum of 10000 levels":         "a = " + strings.Repeat("[", 100_000),
		"unknown key \"xxx":               long + " = 1",
		"put the value in quotes":         "profile = " + long,
		"the line is not UTF-8":           "# " + long + "\xf6" + long,
		"network.max_peers must be":       "network.max_peers = '" + long + "'",
		"log.level = ":                    "log.level = '" + long + "'",
		"the limit is 1024":               "network.bootstrap = ['/" + long + "']",
		"config.toml:3: key name":         "[node]\nname = 'a'\nname = 'b'",
		"config.toml: unreadable content": "a\x00=\x001\x00",
	} {
		_, _, err := load(t, file, nil)
		require.Error(t, err, want)
		e := explain(err, &app{})
		require.Less(t, len(e.Detail+e.Hint), 2<<10, want)
		require.Contains(t, e.Detail+e.Hint, want)
	}
}
