package main

// These tests walk all commands, so that a new one is held to the same conventions.

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
)

func everyCommand() []*cobra.Command {
	all := []*cobra.Command{(&app{out: io.Discard, err: io.Discard}).rootCommand()}
	for i := 0; i < len(all); i++ {
		all = append(all, all[i].Commands()...)
	}
	return slices.DeleteFunc(all[1:], func(c *cobra.Command) bool { return c.Hidden })
}

func TestEveryCommandAcceptsTheSharedSpellings(t *testing.T) {
	synonyms := map[string]string{"rm": "del", "del": "rm", "remove": "del", "show": "get", "ls": "list"}
	for _, c := range everyCommand() {
		path := c.CommandPath()
		if word, ok := synonyms[c.Name()]; ok {
			found, _, _ := c.Parent().Find([]string{word})
			assert.True(t, found != c.Parent(), "%s has no synonym %s", path, word)
		}
		if regexp.MustCompile(`FILE|\|-($|[^-])`).MatchString(c.Use) {
			assert.NotNil(t, c.Flag("file"), "%s needs --file", path)
		}
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			switch {
			case f.Name == "tag":
				assert.NoError(t, f.Value.Set("gpu"), path)
				assert.NoError(t, f.Value.Set("zone=eu"), path)
			case f.Name == "bootstrap":
				assert.NoError(t, c.Flags().Set("join", "seed"), path)
				assert.Equal(t, "[seed]", f.Value.String(), path)
			case strings.HasPrefix(strings.TrimPrefix(f.Value.Type(), "u"), "int"):
				assert.NoError(t, f.Value.Set("010"), "%s --%s", path, f.Name)
				assert.Equal(t, "10", f.Value.String(), "%s --%s", path, f.Name)
			}
		})
	}
}

// notWalked matches the commands that start or stop processes, change the node's files, take long, or print a shell script.
var notWalked = regexp.MustCompile(`^p2pnode (run|stop|init|ui|netcheck|testnet|sim|completion|help|lock run|debug)\b`)

// firstOutput collects a command's output, and ends a stream after its first line.
type firstOutput struct {
	mu     sync.Mutex
	text   bytes.Buffer
	cancel context.CancelFunc
}

func (o *firstOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.cancel()
	return o.text.Write(p)
}

// checkSchemas is the script command "schemas HOME". It runs every command with --json against that node, and requires a schema in each
// result and error. The value of an argument such as KEY comes from the script's variable ARG_KEY, or else is 1.
func checkSchemas(ts *testscript.TestScript, _ bool, args []string) {
	t := ts.Value(scriptTest{}).(testing.TB)
	for _, c := range slices.Backward(everyCommand()) { // set comes before get, and get before del
		if notWalked.MatchString(c.CommandPath()) {
			continue
		}
		line := append(strings.Fields(c.CommandPath())[1:], "--json", "--timeout", "500ms", "--home", ts.MkAbs(args[0]))
		required, _, _ := strings.Cut(c.Use, "[")
		for _, m := range regexp.MustCompile(` ([A-Z]+)`).FindAllStringSubmatch(strings.Split(required, "|")[0], -1) {
			line = append(line, firstOf(ts.Getenv("ARG_"+m[1]), "1"))
		}
		ctx, cancel := context.WithCancel(t.Context())
		out := &firstOutput{cancel: cancel}
		root := (&app{in: strings.NewReader(""), out: out, err: io.Discard}).rootCommand()
		root.SetHelpFunc(func(*cobra.Command, []string) {})
		root.SetArgs(line)
		if cmd, err := root.ExecuteContextC(ctx); err != nil && ctx.Err() == nil {
			(&app{err: out, json: true}).fail(ctx, cmd, line, err)
		}
		cancel()
		first, _, complete := strings.Cut(out.text.String(), "\n")
		if !complete {
			continue // the command only holds others, or prints nothing
		}
		var object struct{ Schema string }
		assert.NoError(t, json.Unmarshal([]byte(first), &object), c.CommandPath())
		assert.Regexp(t, `^p2pnode\.[a-z-]+/v\d$`, object.Schema, c.CommandPath())
		ts.Logf("%s: %s", c.CommandPath(), object.Schema)
	}
}

func TestMainAddressIsShownAsHostAndPort(t *testing.T) {
	assert.Equal(t, "10.0.0.1:2", mainAddress([]string{"/ip4/10.0.0.9/tcp/1/p2p-circuit", "/ip4/10.0.0.1/tcp/2", "/ip4/11.0.0.1/tcp/1"}))
}

func TestAddressTellsMachinesBehindNATsApart(t *testing.T) {
	const inside, circuit = "/ip4/192.168.1.10/tcp/4747", "/ip4/11.0.0.9/tcp/1/p2p-circuit"
	assert.Equal(t, "192.168.1.10:4747 (11.0.0.1)", memberAddress(api.Member{Addrs: []string{inside, circuit}, OuterIP: "11.0.0.1"}))
	assert.Equal(t, "192.168.1.10:4747 (11.0.0.2)", memberAddress(api.Member{Addrs: []string{inside, "/ip4/11.0.0.2/tcp/9"}}))
	assert.Equal(t, "192.168.1.10:4747", memberAddress(api.Member{Addrs: []string{inside, circuit}}))
	assert.Equal(t, "11.0.0.2:9", memberAddress(api.Member{Addrs: []string{"/ip4/11.0.0.2/tcp/9"}}))
}
