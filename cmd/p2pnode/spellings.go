package main

// This file adds the spellings that work in one command to the others in which they make sense.

import (
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// fileArgument matches the usage line of a command whose only argument is a file.
var fileArgument = regexp.MustCompile(`^\S+ \[?@?FILE(\|-)?\]?$`)

// addSpellings works on c and every command below it.
func addSpellings(c *cobra.Command) {
	addFlagAlias(c.Flags(), "join", "bootstrap", "")
	addFlagAlias(c.Flags(), "file", "output", "")
	addFlagAlias(c.Flags(), "file", "payload", "@")
	if fileArgument.MatchString(c.Use) && c.Flags().Lookup("file") == nil {
		acceptFileFlag(c)
	}
	for _, sub := range c.Commands() {
		addSpellings(sub)
	}
}

// addFlagAlias adds a flag that sets the flag target, if there is one, to its value with a prefix.
func addFlagAlias(f *pflag.FlagSet, name, target, prefix string) {
	if f.Lookup(target) == nil || f.Lookup(name) != nil {
		return
	}
	usage, value := "the same as --"+target, new(nonEmpty)
	if prefix != "" {
		usage += " " + prefix + strings.ToUpper(name)
	}
	f.Var(typedFlag{value, func(text string) error {
		if err := value.Set(text); err != nil {
			return err
		}
		return f.Set(target, prefix+text)
	}}, name, usage)
}

// acceptFileFlag lets --file stand for the argument of c.
func acceptFileFlag(c *cobra.Command) {
	var file, prefix string
	if strings.Contains(c.Use, "@FILE") {
		prefix = "@"
	}
	c.Flags().Var((*nonEmpty)(&file), "file", "the same as the argument FILE")
	withFile := func(next func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
		return func(c *cobra.Command, args []string) error {
			if file != "" {
				args = append([]string{prefix + file}, args...)
			}
			return next(c, args)
		}
	}
	c.Args, c.RunE = withFile(c.Args), withFile(c.RunE)
}

// withLs gives a command that lists something the subcommand ls, which does the same.
func withLs(c *cobra.Command) *cobra.Command {
	ls := &cobra.Command{Use: "ls", Short: "The same as 'p2pnode " + c.Name() + "'", Args: c.Args, RunE: c.RunE}
	if c.HasSubCommands() {
		ls.Args = exactArgs()
	}
	ls.Flags().AddFlagSet(c.Flags())
	c.AddCommand(ls)
	return c
}
