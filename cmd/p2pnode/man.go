package main

// This file generates the man pages from the command tree.

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/node"
)

func (a *app) manCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "man DIR",
		Short:  "Write a man page for every command into an existing directory (used to build packages)",
		Hidden: true,
		Args:   exactArgs("DIR"),
		RunE: func(c *cobra.Command, args []string) error {
			if err := writeManPages(args[0], c.Root(), readVersion()); err != nil {
				return node.NewError(node.CodeBadUsage, err, "cannot write the man pages: "+err.Error(), "name a writable directory")
			}
			return nil
		},
	}
}

// writeManPages writes the pages of c and of the commands below it.
func writeManPages(dir string, c *cobra.Command, v versionInfo) error {
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			if err := writeManPages(dir, sub, v); err != nil {
				return err
			}
		}
	}
	return os.WriteFile(filepath.Join(dir, manName(c)+".1"), []byte(manPage(c, v)), 0o644)
}

func manName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

func manPage(c *cobra.Command, v versionInfo) string {
	var r roff
	day, _, _ := strings.Cut(v.Date, "T")
	r.request(`.TH "%s" 1 "%s" "p2pnode %s" "p2pnode manual"`, strings.ToUpper(manName(c)), day, v.Version)
	r.request(".nh\n.ad l") // hyphenation would split flags and keys
	r.request(".SH NAME")
	r.text(manName(c) + " - " + c.Short)
	r.request(".SH SYNOPSIS")
	if c.HasAvailableSubCommands() {
		r.text(c.CommandPath() + " COMMAND [flags]")
	} else {
		r.text(c.UseLine())
	}
	r.request(".SH DESCRIPTION")
	r.prose(firstOf(c.Long, c.Short+"."))
	if c.HasAvailableSubCommands() {
		r.request(".SH COMMANDS")
	}
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			r.request(".TP\n.BR %s (1)", roffEscapes.Replace(manName(sub)))
			r.text(sub.Short)
		}
	}
	r.flags("OPTIONS", c.LocalFlags())
	r.flags("GLOBAL OPTIONS", c.InheritedFlags())
	if c.Example != "" {
		r.request(".SH EXAMPLES")
		r.prose(c.Example)
	}
	if c.HasParent() {
		r.request(".SH SEE ALSO\n.BR %s (1)", roffEscapes.Replace(manName(c.Parent())))
		return r.String()
	}
	r.request(".SH EXIT STATUS")
	for _, e := range exitCodes {
		r.item(fmt.Sprint(e.code), e.meaning)
	}
	r.request(".SH FILES")
	r.item("~/.config/p2pnode/config.toml, ~/.local/share/p2pnode", "The settings and the data of a user's node.")
	r.item("/"+serviceConfig+", /"+serviceData, "The settings and the data of the system service.")
	return r.String()
}

// roff is a man page under construction.
type roff struct{ strings.Builder }

// roffEscapes keeps groff from interpreting characters, or from replacing them with typographic ones that a shell does not accept.
var roffEscapes = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "~", `\(ti`, "^", `\(ha`, `"`, `\(dq`)

func (r *roff) request(format string, args ...any) { fmt.Fprintf(r, format+"\n", args...) }

// text appends literal text.
func (r *roff) text(text string) {
	for line := range strings.SplitSeq(roffEscapes.Replace(text), "\n") {
		r.WriteString(`\&`) // a leading dot would start a request
		for _, c := range line {
			if c < 0x80 {
				r.WriteRune(c)
			} else {
				fmt.Fprintf(r, `\[u%04X]`, c)
			}
		}
		r.WriteString("\n")
	}
}

// prose appends help text. Paragraphs are filled to the reader's width, but indented lines keep their layout.
func (r *roff) prose(text string) {
	for line := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n") {
		switch {
		case line == "":
			r.request(".PP")
		case line[0] == ' ' || line[0] == '\t':
			r.request(".nf")
			r.text(line)
			r.request(".fi")
		default:
			r.text(line)
		}
	}
}

func (r *roff) item(term, text string) {
	r.request(".TP\n.B %s", roffEscapes.Replace(term))
	r.text(text)
}

func (r *roff) flags(heading string, flags *pflag.FlagSet) {
	if flags.HasAvailableFlags() {
		r.request(".SH %s", heading)
	}
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		// Only pflag's own formatting knows the name of the value and whether the default is worth showing.
		one := pflag.NewFlagSet("", pflag.ContinueOnError)
		one.AddFlag(f)
		term, usage, _ := strings.Cut(strings.TrimSpace(one.FlagUsages()), "  ")
		r.item(term, strings.Join(strings.Fields(usage), " "))
	})
}
