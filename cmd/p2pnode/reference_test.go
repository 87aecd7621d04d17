package main

// This file generates the reference pages in docs/reference from the code, and checks that they are current.

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
)

const regenerate = "go test ./cmd/p2pnode -run TestReferencePages -update"

var update = flag.Bool("update", false, "rewrite the generated pages in docs/reference")

func TestReferencePages(t *testing.T) {
	for name, write := range map[string]func(*testing.T, *page){
		"cli.md": cliPage, "configuration.md": configurationPage, "metrics.md": metricsPage, "errors.md": errorsPage,
	} {
		t.Run(name, func(t *testing.T) {
			var p page
			p.block("<!-- Generated from the code. Do not edit; run: " + regenerate + " -->")
			write(t, &p)
			want, path := strings.TrimSpace(p.String())+"\n", filepath.Join("..", "..", "docs", "reference", name)
			if *update {
				require.NoError(t, os.WriteFile(path, []byte(want), 0o644))
			}
			have, err := os.ReadFile(path)
			require.NoError(t, err, "run: %s", regenerate)
			if string(have) != want {
				t.Errorf("docs/reference/%s is stale; run: %s", name, regenerate)
			}
		})
	}
}

// page is a Markdown document under construction.
type page struct{ strings.Builder }

// block appends a heading or a paragraph.
func (p *page) block(text string) { p.WriteString(strings.TrimRight(text, "\n") + "\n\n") }

// verbatim appends a fenced code block.
func (p *page) verbatim(text string) { p.block("```text\n" + strings.TrimRight(text, "\n") + "\n```") }

// table appends a table whose first row is the header.
func (p *page) table(rows [][]string) {
	for i, row := range rows {
		for _, c := range row {
			p.WriteString("| " + strings.ReplaceAll(c, "|", `\|`) + " ")
		}
		p.WriteString("|\n")
		if i == 0 {
			p.WriteString(strings.Repeat("|---", len(row)) + "|\n")
		}
	}
	p.WriteString("\n")
}

func backticks(s string) string { return "`" + s + "`" }

// sourcesBelow parses the non-test Go files in and below a directory of the module.
func sourcesBelow(t *testing.T, dir string) (files []*ast.File) {
	fset := token.NewFileSet()
	err := filepath.WalkDir(filepath.Join("..", "..", dir), func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		f, err := parser.ParseFile(fset, path, nil, parser.ParseComments|parser.SkipObjectResolution)
		files = append(files, f)
		return err
	})
	require.NoError(t, err)
	return files
}

func cliPage(_ *testing.T, p *page) {
	root := (&app{out: io.Discard, err: io.Discard}).rootCommand()
	var commands []*cobra.Command
	for _, group := range root.Groups() {
		for _, c := range root.Commands() {
			if c.GroupID == group.ID {
				commands = appendCommands(commands, c)
			}
		}
	}
	p.block("# Command reference")
	p.block(`This page holds the ` + "`--help`" + ` text of every command. Results go to standard output; messages and errors go to standard error.
See [configuration](configuration.md) for settings and environment variables, and [errors](errors.md) for exit codes.`)
	p.block("With `--json`, every object has a field `schema` that names its format, such as `p2pnode.members/v1`. `ls` is also `list`, `del` is\n" +
		"also `rm`, and `show` is also `get`. A node's address can be `HOST[:PORT]`; the default port is 4747. As a filter, `--tag NAME` matches\n" +
		"any value.")
	index := [][]string{{"Command", "Purpose"}}
	for _, c := range commands {
		name := strings.TrimPrefix(c.CommandPath(), "p2pnode ")
		index = append(index, []string{fmt.Sprintf("[`%s`](#%s)", name, strings.ReplaceAll(c.CommandPath(), " ", "-")), c.Short})
	}
	p.table(index)
	p.block("## Global flags")
	p.verbatim(root.PersistentFlags().FlagUsages())
	for _, c := range commands {
		p.block(strings.Repeat("#", len(strings.Fields(c.CommandPath()))) + " " + c.CommandPath())
		help := firstOf(c.Long, c.Short+".") + "\n\nUsage:\n  " + c.Parent().CommandPath() + " " + c.Use
		if c.HasAvailableSubCommands() {
			help += " [command]"
		}
		if c.Example != "" {
			help += "\n\nExamples:\n" + c.Example
		}
		flags := c.LocalFlags()
		for up := c.Parent(); up != root; up = up.Parent() {
			flags.AddFlagSet(up.PersistentFlags())
		}
		if flags.HasAvailableFlags() {
			help += "\n\nFlags:\n" + flags.FlagUsages()
		}
		p.verbatim(help)
	}
}

// appendCommands appends c and its subcommands, except cobra's own per-shell completion commands.
func appendCommands(all []*cobra.Command, c *cobra.Command) []*cobra.Command {
	if !c.IsAvailableCommand() || strings.HasPrefix(c.CommandPath(), "p2pnode completion ") {
		return all
	}
	all = append(all, c)
	for _, sub := range c.Commands() {
		all = appendCommands(all, sub)
	}
	return all
}

func errorsPage(t *testing.T, p *page) {
	p.block("# Errors and exit codes")
	p.block("Every error has a code, or slug, whose meaning never changes. Scripts should test the exit code or the slug, not the message.\n" +
		"Commands print the slug with `--verbose` or `--json`, and the [API](../api.md) returns it in the field `code`.\n" +
		"`p2pnode errors SLUG` prints the explanation below.")
	p.block("## Exit codes")
	exits, listed := [][]string{{"Exit code", "Meaning"}}, map[int]bool{}
	for _, e := range exitCodes {
		exits, listed[e.code] = append(exits, []string{fmt.Sprint(e.code), e.meaning}), true
	}
	p.table(exits)
	p.block("`health --format nagios` uses the Nagios exit codes instead, and `testnet exec` returns the exit code of the command that it runs.")
	p.block("## Slugs")
	p.block("A slug without an exit code is a warning: it is reported by a running node and never ends a command. A slug without an HTTP\n" +
		"status is never the code of an API error response.")
	orBlank := func(n int) string {
		if n == 0 {
			return ""
		}
		return fmt.Sprint(n)
	}
	slugs := [][]string{{"Slug", "Exit code", "HTTP status", "Explanation"}}
	for _, e := range node.Explanations() {
		require.True(t, listed[e.Exit], "exit code %d of %s is missing from exitCodes", e.Exit, e.Code)
		slugs = append(slugs, []string{backticks(e.Code), orBlank(e.Exit), orBlank(e.Status), e.Text})
	}
	p.table(slugs)
}
